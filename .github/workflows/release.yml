# Builds the packages, the images and the chart of a tag, and attaches them to a draft release.
# See "Releasing" in docs/HACKING.md.
name: release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+"]

permissions:
  contents: read

defaults:
  run:
    # Naming the shell enables pipefail.
    shell: bash

jobs:
  # This job restores no compiler cache, so that no other run can put code into a release.
  packages:
    strategy:
      matrix:
        include:
          - {arch: amd64, runner: ubuntu-24.04}
          - {arch: arm64, runner: ubuntu-24.04-arm}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    container:
      image: debian:12
      # The tests mount file systems and create network namespaces.
      options: --privileged --init
    env:
      # This makes libraries.sh refuse stale package lists.
      LIGNUM_RELEASING: "1"
    steps:
      - uses: actions/checkout@93cb6efe18208431cddfb8368fd83d5badbf9bfd # v5.0.1
        with:
          persist-credentials: false
      - name: Check that ./dev release has prepared this version
        run: |
          version=${GITHUB_REF_NAME#v}
          grep -F "project(lignum VERSION $version " CMakeLists.txt
          ls "tests/compatibility/golden/$version/interface.txt"
      - uses: mamba-org/setup-micromamba@add3a49764cedee8ee24e82dfde87f5bc2914462 # v2.0.7
      - run: ./dev setup --dev
      - run: ./dev test-dist
      - uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        with:
          name: packages-${{ matrix.arch }}
          path: build/dist-packages/lignum*
          if-no-files-found: error

  # The images contain the programs that were tested above. Building them only copies files, so
  # arm64 needs no emulator.
  images-and-chart:
    needs: packages
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@93cb6efe18208431cddfb8368fd83d5badbf9bfd # v5.0.1
        with:
          persist-credentials: false
      - uses: actions/download-artifact@634f93cb2916e3fdff6788551b99b062d0335ce0 # v5.0.0
        with:
          pattern: packages-*
          merge-multiple: true
          path: build/dist-packages
      - name: Build the images
        run: |
          version=${GITHUB_REF_NAME#v}
          for arch in arm64 amd64; do
            root=build/dist-$arch/root
            mkdir -p "$root/usr" build/assets
            tar -xf "build/dist-packages/lignum-$version-linux-$arch.tar.gz" --strip-components=1 -C "$root/usr"
            server/deploy/image/stage.sh "$root"
            docker build --build-arg STAGE=prebuilt --platform "linux/$arch" --tag "lignum:$version" .
            docker save "lignum:$version" | gzip -n >"build/assets/lignum-image-$version-$arch.tar.gz"
          done
          docker run --rm "lignum:$version" logd --version
      - run: helm package server/deploy/helm --destination build/assets
      - uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        with:
          name: images-and-chart
          path: build/assets
          if-no-files-found: error

  # Only this job can read the key or write to the repository. It runs nothing that was built.
  draft:
    needs: images-and-chart
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    environment: release
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@93cb6efe18208431cddfb8368fd83d5badbf9bfd # v5.0.1
        with:
          persist-credentials: false
      - uses: actions/download-artifact@634f93cb2916e3fdff6788551b99b062d0335ce0 # v5.0.0
        with:
          merge-multiple: true
          path: build/assets
      - name: Write and sign the checksums
        env:
          KEY: ${{ secrets.RELEASE_KEY }}
        run: |
          if [ -n "$KEY" ]; then
            server/deploy/checksums.sh build/assets <(printenv KEY)
          else
            echo "::warning::SHA256SUMS is not signed, because the secret RELEASE_KEY is not set"
            server/deploy/checksums.sh build/assets
          fi
      - name: Create the draft
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          gh release create "$GITHUB_REF_NAME" build/assets/* --draft --verify-tag \
            --title "Lignum ${GITHUB_REF_NAME#v}" \
            --notes "See the [changelog]($GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/CHANGELOG.md)."
