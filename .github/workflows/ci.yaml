name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
          persist-credentials: false
      # The tests need root on Debian 12. The lab's engines cannot keep their layers on the container's own overlay.
      - run: >-
          docker run --rm --init --privileged --cgroupns=host
          -v "$PWD:/checkout:ro" -v /dev:/dev -v /lib/modules:/lib/modules:ro -v /var/lib/skein-lab -v /var/tmp -v /tmp
          node:20-bookworm sh -c 'cp -R /checkout /skein && /skein/.ci/run'
