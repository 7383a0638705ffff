name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call: # for a release
  workflow_dispatch: # for a search, at any time
  schedule:
    - cron: "17 4 * * 1" # for the search, and for new vulnerabilities in unchanged code

permissions:
  contents: read

jobs:
  test:
    if: github.event_name != 'schedule'
    runs-on: ubuntu-latest
    timeout-minutes: 90
    # .ci/run runs the tier "ci" of test/suites.txt, and reports every suite that fails.
    # The tests use Debian's packages, Node and h2spec, which .ci/run installs as root. Some create
    # namespaces and mount small disks.
    container:
      image: golang:1.27-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: .ci/run

  # It keeps no results, so the date decides where in test/suites.txt it begins.
  explore:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-latest
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # upgrades start from earlier releases
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: ${{ runner.temp }}/bin/micromamba
      - run: sudo modprobe --all br_netfilter overlay
      # /tmp is a volume, because overlays cannot keep their changes on the container's own overlay. With
      # cgroup v2, the container's group must be empty before it can pass controllers on to the sandboxes.
      - run: |
          docker run --rm --interactive --privileged --init --volume /tmp --volume "$PWD:/src" --workdir /src \
            --env XDG_CACHE_HOME=/tmp/cache --volume "$RUNNER_TEMP/bin/micromamba:/usr/local/bin/micromamba:ro" golang:1.27-bookworm bash -e <<'END'
          mkdir /sys/fs/cgroup/init
          for pid in 1 $$; do echo $pid >/sys/fs/cgroup/init/cgroup.procs; done
          for name in $(cat /sys/fs/cgroup/cgroup.controllers); do echo +$name >/sys/fs/cgroup/cgroup.subtree_control; done
          git config --global --add safe.directory /src
          make explore MINUTES=270 WITHOUT=idle </dev/null
          END
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: explore
          path: |
            bin/suites
            bin/endurance.svg
            **/testdata/fuzz

  vulnerabilities:
    runs-on: ubuntu-latest
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-go@v6
        with:
          go-version: stable
      - run: go run golang.org/x/vuln/cmd/govulncheck@latest ./...
