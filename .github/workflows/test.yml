name: test

on:
  push:
    branches: [main]
  pull_request:
  # Runs the job "nightly", and picks up changes in the distributions' packages.
  schedule:
    - cron: "17 4 * * *"

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

env:
  CCACHE_MAXSIZE: 1G
  # Each run installs g++ anew, so its modification time would never match the cache.
  CCACHE_COMPILERCHECK: content

jobs:
  # The two commands of the README, on each supported system.
  test:
    strategy:
      fail-fast: false
      matrix:
        include:
          - {system: "debian:12", runner: ubuntu-24.04}
          - {system: "debian:12", runner: ubuntu-24.04-arm}
          - {system: "debian:13", runner: ubuntu-24.04}
          - {system: "ubuntu:24.04", runner: ubuntu-24.04}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    container:
      image: ${{ matrix.system }}
      # Some tests mount file systems and create network namespaces.
      options: --privileged --init
    env:
      CCACHE_DIR: /ccache
    steps:
      # test-upgrade builds a release from the history. Without Git, checkout downloads an archive.
      - run: apt-get update && apt-get install --yes --no-install-recommends git ca-certificates
      - uses: actions/checkout@93cb6efe18208431cddfb8368fd83d5badbf9bfd # v5.0.1
        with:
          fetch-depth: 0
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/cache@0057852bfaa89a56745cba8c7296529d2fc39830 # v4.3.0
        with:
          path: /ccache
          key: test-${{ matrix.system }}-${{ runner.arch }}-${{ github.sha }}
          restore-keys: test-${{ matrix.system }}-${{ runner.arch }}-
      - uses: mamba-org/setup-micromamba@add3a49764cedee8ee24e82dfde87f5bc2914462 # v2.0.7
      # Ubuntu 24.04 has no clang-22. There, each command has only the packages that it installs.
      - if: startsWith(matrix.system, 'debian')
        run: ./dev setup --dev
      - run: ./dev demo --fast
      - run: ./dev test --all
      - run: ./dev test-upgrade

  # New seeds, and the checks that take too long for every change.
  nightly:
    if: github.event_name == 'schedule'
    strategy:
      fail-fast: false
      matrix:
        include:
          - {name: soak, command: ./dev soak 120}
          - {name: fuzz, command: ./dev fuzz 120}
          - {name: full, command: .ci/run --full}
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    container:
      image: debian:12
      options: --privileged --init
    env:
      CCACHE_DIR: /ccache
      CCACHE_MAXSIZE: 3G
    steps:
      - run: apt-get update && apt-get install --yes --no-install-recommends git ca-certificates
      - uses: actions/checkout@93cb6efe18208431cddfb8368fd83d5badbf9bfd # v5.0.1
        with:
          fetch-depth: 0
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/cache@0057852bfaa89a56745cba8c7296529d2fc39830 # v4.3.0
        with:
          path: /ccache
          key: nightly-${{ matrix.name }}-${{ github.sha }}
          restore-keys: nightly-${{ matrix.name }}-
      - uses: mamba-org/setup-micromamba@add3a49764cedee8ee24e82dfde87f5bc2914462 # v2.0.7
      - run: ./dev setup --dev
      - run: ${{ matrix.command }}
      # The seeds and inputs that reproduce a failure. Commit the seeds, so that they block a release.
      - if: failure()
        uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        with:
          name: failures-${{ matrix.name }}
          path: |
            tests/jepsen/sim/open_seeds.txt
            build/fuzz/*corpus/fuzz_*-*

  dist:
    strategy:
      fail-fast: false
      matrix:
        include:
          - {arch: amd64, runner: ubuntu-24.04}
          - {arch: arm64, runner: ubuntu-24.04-arm}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    container:
      image: debian:12
      options: --privileged --init
    env:
      CCACHE_DIR: /ccache
    steps:
      - uses: actions/checkout@93cb6efe18208431cddfb8368fd83d5badbf9bfd # v5.0.1
      - uses: actions/cache@0057852bfaa89a56745cba8c7296529d2fc39830 # v4.3.0
        with:
          path: /ccache
          key: dist-${{ matrix.arch }}-${{ github.sha }}
          restore-keys: dist-${{ matrix.arch }}-
      - uses: mamba-org/setup-micromamba@add3a49764cedee8ee24e82dfde87f5bc2914462 # v2.0.7
      - run: ./dev setup --dev
      - run: ./dev test-dist
      - uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        with:
          name: packages-${{ matrix.arch }}
          path: build/dist-packages
          if-no-files-found: error

  # The image, the Compose file and the chart, with the programs of the job above.
  deploy:
    needs: dist
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@93cb6efe18208431cddfb8368fd83d5badbf9bfd # v5.0.1
      - uses: actions/download-artifact@634f93cb2916e3fdff6788551b99b062d0335ce0 # v5.0.0
        with:
          name: packages-amd64
          path: build/dist-packages
      - name: Unpack the programs
        run: |
          mkdir -p build/dist-amd64/root/usr
          tar -xf build/dist-packages/*.tar.gz --strip-components=1 -C build/dist-amd64/root/usr
      - run: sudo apt-get update && sudo apt-get install --yes podman runc aardvark-dns busybox-static
      - uses: mamba-org/setup-micromamba@add3a49764cedee8ee24e82dfde87f5bc2914462 # v2.0.7
        id: tools
        with:
          environment-name: tools
          create-args: >-
            --channel conda-forge
            actionlint docker-compose etcd kubernetes-client kubernetes-helm kubernetes-server
      - run: ./dev setup --tools=python
      - name: Test
        env:
          TOOLS: ${{ steps.tools.outputs.environment-path }}/bin
        run: |
          "$TOOLS/actionlint"
          sudo env "PATH=$TOOLS:$PATH" LIGNUM_NO_SKIP=1 tests/deploy/run.sh chart image compose

  # A fresh clone with Docker itself, which compiles the programs inside the image.
  docker:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@93cb6efe18208431cddfb8368fd83d5badbf9bfd # v5.0.1
      - run: docker compose up --detach
      - run: test "$(docker wait lignum-welcome-1)" = 0
      - run: docker compose run --rm -T logctl cluster status
      - if: always()
        run: docker compose logs
