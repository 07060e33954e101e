name: Nightly
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  suite:
    strategy:
      fail-fast: false
      matrix:
        make:
          - govulncheck
          - test-all
          - race PROCS=32
          - sim START=${{ github.run_number }}000
          - sim-availability SEEDS=12 START=${{ github.run_number }}000
          - sim-standby
          - sim-planted # all bugs, also the standby's
          - crash
          - sim-placement START=${{ github.run_number }}000
          - time-lapse
          - chaos DURATION=5m
          - chaos-upgrade
          - releases
          - upgrade-load
          - etcd-suites
          - etcd-apps
          - backup-drill
          - console-test
          - alerts-test
          - release-test
          - release-twice
          - machine-test
          - bench-elastic PART=wide ARGS='-width 12'
          - fuzz
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    container: # ci.yml gives the reasons for this and for the steps
      image: golang:1.27.5-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - run: chown -R root .
      - run: >-
          apt-get update && apt-get install -y --no-install-recommends
          bzip2 chromium fonts-liberation iproute2 libnss3-tools prometheus python3-etcd3
      - uses: mamba-org/setup-micromamba@v2 # for the suites that install real applications
        with:
          init-shell: none
      - uses: actions/setup-node@v6 # for the etcd3 library
        with:
          node-version: 26
      - run: make ${{ matrix.make }}
