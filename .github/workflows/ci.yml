name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call: # from the release workflow

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # The upgrade test and the linter need earlier releases.
          persist-credentials: false

      # The tests need Debian and root, because they create namespaces, mounts and loop devices.
      - name: Run .ci/run on Debian
        run: |
          docker run --rm --init --privileged --cgroupns=host \
            --volume /dev:/dev --volume /lib/modules:/lib/modules:ro \
            --volume /tmp --volume /var/cache --volume /root/.cache \
            --volume "$PWD:/src" --workdir /src \
            golang:1.27-bookworm \
            sh -c 'git config --global --add safe.directory /src && .ci/run'

      - name: Collect logs
        if: failure()
        run: sudo find out -type f \( -name '*.log' -o -name '*.json' \) -print0 | sudo tar -czf logs.tar.gz --null -T -

      - uses: actions/upload-artifact@v6
        if: failure()
        with:
          name: logs
          path: logs.tar.gz
