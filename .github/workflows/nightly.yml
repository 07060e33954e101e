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
          - crash STORIES=1 KILORAFT_CROWDED=1
          - chaos-upgrade
          - releases
          - etcd-suites SUITES=migration
          - fuzz
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    container: # ci.yml gives the reasons for this and for the steps
      image: golang:1.26.8-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - run: chown -R root .
      - run: make ${{ matrix.make }}
