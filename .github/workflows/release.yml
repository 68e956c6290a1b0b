# Checked with actionlint, but not yet run on GitHub. docs/development.md has the steps of a release.
name: Release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+"]

# Only the jobs that publish may write, and they run no code of the repository or of its dependencies.
permissions: {}

concurrency: release

env:
  RUSTUP_TOOLCHAIN: 1.95.0

jobs:
  version:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Compare the tag with the version
        run: |
          version=$(python3 -c 'import tomllib; print(tomllib.load(open("Cargo.toml", "rb"))["workspace"]["package"]["version"])')
          if [ "$GITHUB_REF_NAME" != "v$version" ]; then
            echo "::error::The tag is $GITHUB_REF_NAME, but Cargo.toml has version $version."
            exit 1
          fi

  # No job uses a cache, so a release contains nothing from an earlier run.
  packages:
    needs: version
    strategy:
      matrix:
        architecture: [x86_64, aarch64]
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    permissions:
      contents: read
    # The Debian package for x86_64 needs this image's glibc or a newer one. Buildah needs to mount.
    container:
      image: rust:1.95.0-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: apt-get update && apt-get install -y --no-install-recommends musl-tools python3-venv
      - run: cargo fetch --locked
      - if: matrix.architecture == 'x86_64'
        run: rustup target add x86_64-unknown-linux-musl && cargo xtask package
      - if: matrix.architecture == 'aarch64'
        run: cargo xtask package --target aarch64-unknown-linux-musl
      - uses: actions/upload-artifact@v4
        with:
          name: packages-${{ matrix.architecture }}
          path: |
            target/package/*.deb
            target/package/*.tar
            target/package/*.tar.gz
            target/package/*.zip
          if-no-files-found: error

  site:
    needs: version
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - run: cargo xtask site
      - uses: actions/upload-pages-artifact@v4
        with:
          path: target/site/html

  publish-packages:
    needs: [packages, site]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v5
        with:
          pattern: packages-*
          merge-multiple: true
      - name: Create the release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          sha256sum conclave* >SHA256SUMS
          changelog="$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/CHANGELOG.md"
          gh release create "$GITHUB_REF_NAME" conclave* SHA256SUMS --verify-tag \
            --title "Conclave ${GITHUB_REF_NAME#v}" --notes "Read the [changelog]($changelog) before you upgrade."

  # The release has the images as archives. This job also lets users pull them.
  publish-image:
    needs: publish-packages
    if: vars.IMAGE_REGISTRY != ''
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      packages: write
    steps:
      - uses: actions/download-artifact@v5
        with:
          pattern: packages-*
          merge-multiple: true
      - name: Push one image for both architectures
        env:
          REGISTRY: ${{ vars.IMAGE_REGISTRY }}
          TOKEN: ${{ github.token }}
        run: |
          version=${GITHUB_REF_NAME#v}
          image="$REGISTRY/${GITHUB_REPOSITORY,,}:$version"
          docker login "$REGISTRY" --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          for architecture in x86_64 aarch64; do
            docker load --input "conclave-$version-$architecture-image.tar"
            docker tag "conclave:$version" "$image-$architecture"
            docker push "$image-$architecture"
          done
          docker manifest create "$image" "$image-x86_64" "$image-aarch64"
          docker manifest push "$image"

  publish-site:
    needs: publish-packages
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      pages: write
      id-token: write
    environment:
      name: github-pages
      url: ${{ steps.pages.outputs.page_url }}
    steps:
      - id: pages
        uses: actions/deploy-pages@v4
