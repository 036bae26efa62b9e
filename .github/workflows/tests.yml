# Every change runs .ci/run, divided into jobs. A version tag, a manual start and the weekly run add a job for each step of
# `tests/run.sh --release`. The last two also add the steps of `tests/run.sh --long`.
# The containers are privileged because tests create namespaces and mount file systems. The releases are built from the history.
name: Tests

on:
  push:
    branches: [main]
    tags: ['v*']
  pull_request:
  schedule:
    - cron: '23 4 * * 1'
  workflow_dispatch:

permissions:
  contents: read

env:
  DEBIAN_FRONTEND: noninteractive

jobs:
  ci:
    strategy:
      fail-fast: false
      matrix:
        options:
          - --full
          - --only tutorial
          - --only tidy --only format --only scripts
          - --only mixed-short
    runs-on: ubuntu-24.04
    container: {image: 'debian:12', options: --init --privileged --shm-size 4g --cgroupns host}
    timeout-minutes: 60
    steps:
      - run: apt-get update -q && apt-get install -y -q --no-install-recommends ca-certificates git
      - uses: actions/checkout@v7
        with: {fetch-depth: 0}
      - uses: ./.github/actions/prepare
      - run: bash .ci/run ${{ matrix.options }}
      - uses: actions/upload-artifact@v7
        if: always()
        with: {name: 'logs-ci-${{ strategy.job-index }}', path: build/test-logs}

  release:
    if: github.ref_type == 'tag' || github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    strategy:
      fail-fast: false
      matrix:
        step: [address, apps-files, apps-single, bare-12, bare-13, clients, corpus, docker, kubernetes, languages, model, older, packages, portable, process, reality, servers, setup, sim, thread, tidy, toolchain, versions, vm-power, vm-systemd, workflow]
    runs-on: ubuntu-24.04
    container: {image: 'debian:12', options: '--init --privileged --shm-size 4g --cgroupns host --volume /lib/modules:/lib/modules:ro'}
    timeout-minutes: 90
    steps:
      - run: apt-get update -q && apt-get install -y -q --no-install-recommends ca-certificates git
      - uses: actions/checkout@v7
        with: {fetch-depth: 0}
      - uses: ./.github/actions/prepare
      - name: Let iptables see the traffic between pods
        if: matrix.step == 'kubernetes'
        run: apt-get install -y -q --no-install-recommends kmod && modprobe br_netfilter
      - name: Allow unprivileged user namespaces, which Ubuntu restricts
        if: startsWith(matrix.step, 'apps-')
        run: |
          setting=/proc/sys/kernel/apparmor_restrict_unprivileged_userns
          [ ! -e $setting ] || echo 0 >$setting
      - run: tests/run.sh --release --only ${{ matrix.step }}
      - name: Fail if the step was skipped
        run: awk '{ exit ($3 == 0) }' build/test-logs/${{ matrix.step }}.result
      - uses: actions/upload-artifact@v7
        if: always()
        with: {name: 'logs-${{ matrix.step }}', path: build/test-logs}

  long:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    strategy:
      fail-fast: false
      matrix:
        step: [alone, apps, builds, deploy, fuzz, loaded, musl, mutation-1, mutation-2, mutation-3, mutation-4, mutation-5, mutation-6, process-archive, process-cluster, process-ctl, process-files, process-membership, process-operating, process-processes, process-run, process-security, process-single, process-storage, sim, thread, unit]
    runs-on: ubuntu-24.04
    container: {image: 'debian:12', options: --init --privileged --shm-size 4g}
    timeout-minutes: 300
    steps:
      - run: apt-get update -q && apt-get install -y -q --no-install-recommends ca-certificates git
      - uses: actions/checkout@v7
        with: {fetch-depth: 0}
      - uses: ./.github/actions/prepare
      - name: Allow unprivileged user namespaces, which Ubuntu restricts
        if: matrix.step == 'apps'
        run: |
          setting=/proc/sys/kernel/apparmor_restrict_unprivileged_userns
          [ ! -e $setting ] || echo 0 >$setting
      - run: tests/run.sh --long --only build --only ${{ matrix.step }}
      - name: Fail if the step was skipped
        run: awk '{ exit ($3 == 0) }' build/test-logs/${{ matrix.step }}.result
      - uses: actions/upload-artifact@v7
        if: always()
        with: {name: 'logs-long-${{ matrix.step }}', path: build/test-logs}

  # The VFS depends on behavior that SQLite does not document; see vfs/sqlite/README.md.
  sqlite-development:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    container: {image: 'debian:12', options: --init --privileged --shm-size 4g}
    timeout-minutes: 60
    steps:
      - run: apt-get update -q && apt-get install -y -q --no-install-recommends ca-certificates git
      - uses: actions/checkout@v7
      - uses: actions/checkout@v7
        with: {repository: sqlite/sqlite, path: build/sqlite-development}
      - uses: ./.github/actions/prepare
      - run: tests/run.sh --quick --only build
      - run: tests/integration/versions/run build/sqlite-development
