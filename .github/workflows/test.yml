name: Test

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      image: debian:13
      # Some tests need namespaces, FUSE or a writable /sys.
      # --init reaps the orphans of programs that tests kill.
      options: --privileged --init
      volumes:
        - /dev:/dev # new loop devices appear only in the host's /dev
    steps:
      - name: Install git # without it, the checkout has no history
        run: |
          apt-get update
          apt-get install --yes --no-install-recommends ca-certificates git
          git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # compatibility tests run earlier releases from the history
          persist-credentials: false
      - run: VASTSKY_FAIL_ON_SKIP=1 ./run test
      - run: VASTSKY_FAIL_ON_SKIP=1 ./run test --slow
