name: Nightly

on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: nightly

jobs:
  # Runs the stalest soak jobs on Debian. One night is too short for all of them, so the record is carried over to the
  # next night. To cite its passes in the manual, copy results.txt from the artifact, and run "make reference".
  soak:
    runs-on: ubuntu-24.04
    timeout-minutes: 350
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # Staleness is counted in commits.
          persist-credentials: false

      - uses: actions/cache/restore@v5
        with:
          path: test/soak/results.txt
          key: soak-${{ hashFiles('test/soak/results.txt') }}-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: soak-${{ hashFiles('test/soak/results.txt') }}-
        id: record

      - name: Run make soak on Debian
        run: |
          docker run --rm --init --privileged --cgroupns=host \
            --volume /dev:/dev --volume /lib/modules:/lib/modules:ro \
            --volume /tmp --volume /var/cache --volume /root/.cache \
            --volume "$PWD:/src" --workdir /src \
            golang:1.27-bookworm \
            sh -c 'git config --global --add safe.directory /src && make test-deps soak FOR=5h'

      - uses: actions/cache/save@v5
        if: ${{ !cancelled() }}
        with:
          path: test/soak/results.txt
          key: ${{ steps.record.outputs.cache-primary-key }}

      - name: Collect logs
        if: ${{ !cancelled() }}
        run: sudo find out -type f \( -name '*.log' -o -name '*.json' \) -print0 | sudo tar -czf logs.tar.gz --null -T -

      - uses: actions/upload-artifact@v6
        if: ${{ !cancelled() }}
        with:
          name: soak
          path: |
            test/soak/results.txt
            logs.tar.gz

  # Looks for known vulnerabilities in the code that the programs can reach. It needs the network, so make lint cannot do it.
  vulnerabilities:
    runs-on: ubuntu-24.04
    container: golang:1.27-bookworm # Releases are built in this image.
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false

      - name: Run govulncheck
        run: go run golang.org/x/vuln/cmd/govulncheck@latest -tags libvirt_dlopen ./cmd/...

  # Runs the README's commands directly on Ubuntu, with the runner's KVM.
  ubuntu:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # The upgrade test needs earlier releases.
          persist-credentials: false

      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
          cache: false

      - name: Check that the runner has KVM
        run: test -c /dev/kvm

      - name: Run the demo with KVM
        run: sudo env "PATH=$PATH" make demo ACCEL=kvm

      - name: Run the tests
        if: ${{ !cancelled() }}
        run: sudo env "PATH=$PATH" make test

      # make test would accept that this test is skipped.
      - name: Require a pass on the real CPU
        if: ${{ !cancelled() }}
        run: sudo env "PATH=$PATH" make soak ONCE=1 ONLY=TestRealCPU ARGS=-again

      - name: Collect logs
        if: ${{ !cancelled() }}
        run: sudo find out -type f \( -name '*.log' -o -name '*.json' -o -name '*.failed' \) -print0 | sudo tar -czf logs.tar.gz --null -T -

      - uses: actions/upload-artifact@v6
        if: ${{ !cancelled() }}
        with:
          name: ubuntu
          path: |
            test/soak/results.txt
            logs.tar.gz
