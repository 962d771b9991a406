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
          node:26-bookworm sh -c 'cp -R /checkout /skein && /skein/.ci/run'

  package:
    runs-on: ubuntu-latest
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - run: npm pack
      - uses: actions/upload-artifact@v4
        with:
          name: package
          path: skein-*.tgz

  client:
    needs: package
    strategy:
      matrix:
        os: [macos-latest, windows-latest]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 15
    defaults:
      run:
        shell: bash
    steps:
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - uses: actions/download-artifact@v4
        with:
          name: package
      - run: npm install --global ./skein-*.tgz
      - name: Translate a project
        run: |
          mkdir -p shop/site && cd shop && echo welcome >site/index.html
          echo "services: {web: {image: nginx, volumes: ['./site:/srv:ro']}}" >compose.yaml
          skein up --dry-run >../objects.yaml
          grep -q 'namespace: shop$' ../objects.yaml
          grep -q welcome ../objects.yaml
