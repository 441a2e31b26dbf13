# Publishes a version when somebody pushes a tag such as v1.2.3: the programs on the release page, and
# the images and the Helm chart in the registry of this repository's owner. Signs them with the
# identity of this workflow. docs/start/INSTALL.md explains how to verify the signatures.
# Then publishes the manual on GitHub Pages.
name: release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+*"]

permissions:
  contents: read

defaults:
  run:
    shell: bash # also fails if a part of a pipe fails

jobs:
  test:
    uses: ./.github/workflows/ci.yml

  programs:
    strategy:
      matrix:
        include:
          - {arch: amd64, runner: ubuntu-24.04}
          - {arch: arm64, runner: ubuntu-24.04-arm}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Compare the tag with the version of the programs
        run: |
          grep --quiet --line-regexp --fixed-strings "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml \
            || { echo "::error::Cargo.toml has another version than the tag $GITHUB_REF_NAME"; exit 1; }
      # Only the Dockerfile describes how to build the programs.
      - name: Compile
        run: |
          docker build --file deploy/Dockerfile --target compiled --tag compiled .
          docker create --name compiled compiled
          mkdir -p dist
          docker cp compiled:/programs "dist/$ARCH"
        env:
          ARCH: ${{ matrix.arch }}
      - uses: actions/upload-artifact@v7
        with:
          name: programs-${{ matrix.arch }}
          path: dist
          if-no-files-found: error

  publish:
    needs: [test, programs]
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    permissions:
      contents: write # create the release
      packages: write # push images and the chart
      id-token: write # sign with the identity of this workflow
      attestations: write # store the provenance of the programs
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v8
        with:
          pattern: programs-*
          path: dist
          merge-multiple: true
      - uses: docker/setup-qemu-action@v4
      - uses: docker/setup-buildx-action@v4
      # This action has no tag `v4`.
      - uses: sigstore/cosign-installer@v4.1.2

      - name: Names
        run: |
          # Artifacts do not keep the mode of files.
          chmod +x dist/*/*
          # The folder also contains the program `helm`.
          echo "$PWD/dist/amd64" >> "$GITHUB_PATH"
          # Registries accept only lower-case names.
          registry="ghcr.io/${GITHUB_REPOSITORY_OWNER,,}"
          {
            echo "VERSION=${GITHUB_REF_NAME#v}"
            echo "IMAGE=$registry/petrel"
            echo "CHARTS=$registry/charts"
          } >> "$GITHUB_ENV"

      - name: Sign in to the registry
        run: |
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$TOKEN"
          helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$TOKEN"
        env:
          TOKEN: ${{ secrets.GITHUB_TOKEN }}

      - name: Images
        run: |
          for target in petrel slim demo; do
            tags=(--tag "$IMAGE:$VERSION")
            [ "$target" = petrel ] || tags=(--tag "$IMAGE:$VERSION-$target")
            # docs/start/INSTALL.md uses the tag `demo`. A pre-release such as 1.2.3-rc.1 does not move it.
            if [[ "$target" == demo && "$VERSION" != *-* ]]; then tags+=(--tag "$IMAGE:demo"); fi
            docker buildx build --file deploy/Dockerfile --target "$target" --build-arg PROGRAMS=prebuilt \
              --platform linux/amd64,linux/arm64 "${tags[@]}" --metadata-file "$target.json" --push .
            cosign sign --yes "$IMAGE@$(jq --exit-status --raw-output '."containerimage.digest"' "$target.json")"
          done

      - name: Chart
        run: |
          # The published chart uses the published image.
          sed -i "s|^  repository: petrel$|  repository: $IMAGE|" deploy/chart/values.yaml
          grep --quiet "^  repository: $IMAGE$" deploy/chart/values.yaml
          helm package deploy/chart --version "$VERSION" --app-version "$VERSION"
          helm push "petrel-$VERSION.tgz" "oci://$CHARTS" 2>&1 | tee pushed
          digest=$(grep --only-matching --max-count=1 'sha256:[0-9a-f]*' pushed)
          cosign sign --yes "$CHARTS/petrel@$digest"

      - name: Programs
        run: |
          mkdir release
          for arch in amd64 arm64; do
            tar --create --gzip --file "release/petrel-$VERSION-linux-$arch.tar.gz" --directory "dist/$arch" petrel
          done
          cp "petrel-$VERSION.tgz" "release/petrel-chart-$VERSION.tgz"
          cd release
          sha256sum -- * > SHA256SUMS
          cosign sign-blob --yes --bundle SHA256SUMS.sigstore.json SHA256SUMS
      # GitHub stores provenance for private repositories only in some plans.
      - uses: actions/attest-build-provenance@v4
        if: ${{ !github.event.repository.private }}
        with:
          subject-checksums: release/SHA256SUMS

      - name: Release
        run: |
          install="helm install petrel oci://$CHARTS/petrel --version $VERSION --namespace petrel --create-namespace"
          options=(--verify-tag --generate-notes --notes "Install it with \`$install\`")
          [[ "$VERSION" != *-* ]] || options+=(--prerelease)
          gh release create "$GITHUB_REF_NAME" release/* "${options[@]}"
        env:
          GH_TOKEN: ${{ github.token }}

  manual:
    needs: publish
    # A pre-release such as 1.2.3-rc.1 does not replace the manual.
    if: ${{ !contains(github.ref_name, '-') }}
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      contents: read
      pages: write # publish the site
      id-token: write # prove to Pages which tag it comes from
    environment:
      name: github-pages
      url: ${{ steps.pages.outputs.page_url }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      # `./dev site` downloads mdBook with it.
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - run: ./dev site
      - uses: actions/upload-pages-artifact@v5
        with:
          path: target/site
      - uses: actions/deploy-pages@v5
        id: pages
