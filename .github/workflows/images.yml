name: Images

# Every run builds both images for both architectures. Only a version tag pushes them.
on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read
  packages: write

jobs:
  build:
    strategy:
      fail-fast: false
      matrix:
        include:
          - { runner: ubuntu-24.04, arch: amd64 }
          - { runner: ubuntu-24.04-arm, arch: arm64 }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    env:
      ARCH: ${{ matrix.arch }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Build both targets from one compilation
        run: |
          for target in minimal compatible; do
            docker build --build-arg PGO=yes --target "$target" --tag "highwater:$target" \
              --label "org.opencontainers.image.source=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" .
          done
      - name: Check that they run
        run: |
          docker run --rm highwater:minimal --version
          docker run --detach --name kafka highwater:compatible
          docker exec kafka kafka-topics --bootstrap-server localhost:9092 --create --topic smoke
      - if: github.ref_type == 'tag'
        uses: docker/login-action@v3
        with:
          registry: ghcr.io
          username: ${{ github.actor }}
          password: ${{ github.token }}
      - if: github.ref_type == 'tag'
        name: Push this architecture
        run: |
          for target in minimal compatible; do
            tag=ghcr.io/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME#v}-$target-$ARCH
            docker tag "highwater:$target" "$tag"
            docker push "$tag"
          done

  manifests:
    if: github.ref_type == 'tag'
    needs: build
    runs-on: ubuntu-24.04
    steps:
      - uses: docker/login-action@v3
        with:
          registry: ghcr.io
          username: ${{ github.actor }}
          password: ${{ github.token }}
      - name: Combine the architectures
        run: |
          image=ghcr.io/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME#v}
          docker buildx imagetools create --tag "$image" "$image"-minimal-{amd64,arm64}
          # Some Testcontainers modules read the tag as a Confluent version.
          docker buildx imagetools create --tag "$image-compatible" --tag "${image%:*}-kafka:8.0.0" \
            "$image"-compatible-{amd64,arm64}
