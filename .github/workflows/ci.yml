name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call: # for a release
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

  suites:
    if: github.event_name == 'schedule'
    runs-on: ubuntu-latest
    timeout-minutes: 300
    strategy:
      fail-fast: false
      matrix:
        # docs/dev/longer-runs.md says why the remaining targets of the Makefile are not scheduled.
        target: [
          race, fuzz, disk-faults, simulation, api-simulation, chaos, soak, month, endurance, archive-damage,
          self-healing, upgrade, planted-bugs, parity, etcd-migration, etcd-e2e, etcd-robustness, kube-storage,
          kube-nospace, kube-load, patroni, client-faults, proxies, s3, overload, low-memory]
    container:
      image: golang:1.26-bookworm
      options: --privileged --init
    env:
      GOTOOLCHAIN: auto # Kubernetes 1.38 needs Go 1.27
      CRASH_COUNT: 2 # each week has new seeds
      ENDURANCE_WITH: previous etcd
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
      - name: Install the programs without which tests are skipped
        run: |
          scripts/packages.sh caddy curl etcd-client etcd-server haproxy openssl procps
          scripts/clients.sh
          go install -C test/h2spec tool
      - if: matrix.target == 'kube-load'
        run: scripts/kubernetes.sh
      - run: scripts/strict.sh ${{ matrix.target }}
      - if: failure() && matrix.target == 'fuzz'
        uses: actions/upload-artifact@v4
        with:
          name: fuzz-findings
          path: "**/testdata/fuzz"
      - if: always() && matrix.target == 'endurance'
        uses: actions/upload-artifact@v4
        with:
          name: endurance
          path: |
            bin/endurance.svg
            /tmp/holdfast-endurance-*/*/*.log

  deployments:
    if: github.event_name == 'schedule'
    runs-on: ubuntu-latest
    timeout-minutes: 180
    strategy:
      fail-fast: false
      matrix:
        target: [kubelet, systemd, apiserver]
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
          scripts/strict.sh ${{ matrix.target }} </dev/null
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
