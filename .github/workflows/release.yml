# A tag vVERSION publishes the files of dev/make-release, and the images relay and postgres, for x86-64 and arm64.
# See dev/README.md#publish-a-release.
name: release

on:
  push:
    tags: ["v*"]

permissions: {}

defaults:
  run:
    shell: bash

jobs:
  files:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    permissions:
      contents: read
    container:
      image: debian:bookworm
      # The packages are built in chroots, which mount /proc.
      options: --init --privileged
    steps:
      - run: apt-get update && apt-get install -y ca-certificates git
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      # The workspace belongs to the runner's user, and git refuses another user's repository.
      - run: chown -R root .
      - run: dev/make-release /tmp/release
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: ${{ matrix.runner }}
          path: /tmp/release
          if-no-files-found: error

  release:
    needs: files
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write # to create the release
    steps:
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          path: built
      - name: Attach the files to the release
        env:
          GH_REPO: ${{ github.repository }}
          GH_TOKEN: ${{ github.token }}
        # Both machines have made the script and the archive, so one copy must match the checksums of both.
        run: |
          for machine in built/*; do cp -rT "$machine" files; done
          cd files
          sha256sum --check SHA256SUMS-*
          gh release create "$GITHUB_REF_NAME" --verify-tag --notes "See CHANGELOG.md for the changes." ./*

  images:
    needs: files
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 30
    permissions:
      contents: read
      packages: write # to push the images
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - name: Push the images for this CPU
        env:
          REGISTRY: ${{ vars.IMAGE_REGISTRY }}
          TOKEN: ${{ github.token }}
        run: |
          docker login "${REGISTRY:?set the repository variable IMAGE_REGISTRY}" \
            --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          for target in relay postgres; do
            image=$REGISTRY/${GITHUB_REPOSITORY,,}/$target:${GITHUB_REF_NAME#v}-$(dpkg --print-architecture)
            docker build --target "$target" --tag "$image" .
            docker push "$image"
          done

  manifests:
    needs: images
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      packages: write # to push the tags
    steps:
      - name: Join the images of both CPUs under the version's tag
        env:
          REGISTRY: ${{ vars.IMAGE_REGISTRY }}
          TOKEN: ${{ github.token }}
        run: |
          docker login "${REGISTRY:?}" --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          for target in relay postgres; do
            image=$REGISTRY/${GITHUB_REPOSITORY,,}/$target:${GITHUB_REF_NAME#v}
            docker buildx imagetools create --tag "$image" "$image-amd64" "$image-arm64"
          done
