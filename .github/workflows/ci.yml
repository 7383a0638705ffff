name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call: # for a release
  workflow_dispatch: # for the longer runs, at any time
  schedule:
    - cron: "17 4 * * 1" # for the longer runs, and for new vulnerabilities in unchanged code

permissions:
  contents: read

jobs:
  test:
    if: github.event_name != 'schedule'
    runs-on: ubuntu-latest
    timeout-minutes: 90
    # .ci/run runs "make lint", "make test" and "make integration", and reports every stage that fails.
    # The tests use Debian's packages, Node and h2spec, which .ci/run installs as root. Some create
    # namespaces and mount small disks.
    container:
      image: golang:1.26-bookworm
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

  # The next two jobs take their suites from test/suites.txt. They are skipped if this job is.
  list:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-latest
    timeout-minutes: 5
    outputs:
      container: ${{ steps.names.outputs.container }}
      sandbox: ${{ steps.names.outputs.sandbox }}
    steps:
      - uses: actions/checkout@v5
      - id: names
        run: |
          for machine in container sandbox; do
            echo "$machine=$(scripts/suites.sh names "$machine" | jq -cRn '[inputs]')"
          done >>"$GITHUB_OUTPUT"

  suites:
    needs: list
    runs-on: ubuntu-latest
    timeout-minutes: 300
    strategy:
      fail-fast: false
      matrix:
        suite: ${{ fromJSON(needs.list.outputs.container) }}
    container:
      image: golang:1.26-bookworm
      options: --privileged --init
    env:
      GOTOOLCHAIN: auto # Kubernetes 1.38 needs Go 1.27
      DISK_FAULTS_COUNT: 2 # each week has new seeds
      ENDURANCE_WITH: baseline etcd
      ENDURANCE_MEGABYTES: 4 # at the default rate, 0.4.0 could fill the runner's disk
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # upgrades start from earlier releases
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: scripts/prerequisites.sh
      - run: scripts/strict.sh ${{ matrix.suite }}
      - if: failure() && matrix.suite == 'fuzz'
        uses: actions/upload-artifact@v4
        with:
          name: fuzz-findings
          path: "**/testdata/fuzz"
      - if: always() && matrix.suite == 'endurance'
        uses: actions/upload-artifact@v4
        with:
          name: endurance
          path: |
            bin/endurance.svg
            /tmp/holdfast-endurance-*/*/*/*.log

  deployments:
    needs: list
    runs-on: ubuntu-latest
    timeout-minutes: 180
    strategy:
      fail-fast: false
      matrix:
        suite: ${{ fromJSON(needs.list.outputs.sandbox) }}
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
          docker run --rm --interactive --privileged --init --env CI --env GOTOOLCHAIN=auto --volume /tmp --volume "$PWD:/src" --workdir /src \
            --volume "$RUNNER_TEMP/bin/micromamba:/usr/local/bin/micromamba:ro" golang:1.26-bookworm bash -e <<'END'
          mkdir /sys/fs/cgroup/init
          for pid in 1 $$; do echo $pid >/sys/fs/cgroup/init/cgroup.procs; done
          for name in $(cat /sys/fs/cgroup/cgroup.controllers); do echo +$name >/sys/fs/cgroup/cgroup.subtree_control; done
          git config --global --add safe.directory /src
          scripts/strict.sh ${{ matrix.suite }} </dev/null
          END

  vulnerabilities:
    runs-on: ubuntu-latest
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-go@v6
        with:
          go-version: stable
      - run: go run golang.org/x/vuln/cmd/govulncheck@latest ./...
