# A tag vNUMBER that passes the tests gets a draft release with the files of `npm run release`. A maintainer publishes the draft.
name: Release

on:
  push:
    tags: ['v*']

permissions:
  contents: read

jobs:
  test:
    uses: ./.github/workflows/ci.yml
  release:
    needs: test
    permissions:
      contents: write
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          # The install scripts of npm packages must not find a token that can write.
          persist-credentials: false
          # The passes of the long tests are looked up in the history.
          fetch-depth: 0
      - name: Build
        # The image takes its libraries and tools from the build machine, so this is the Debian on which CI tests.
        run: |
          docker run --rm --init -v "$PWD:/kontiki" -w /kontiki node:26-bookworm bash -ec \
            'git config --global safe.directory /kontiki; .build/install-image-tools; npm run release -- "$0" --tested' "$GITHUB_REF_NAME"
      - name: Upload
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          gh release create "$GITHUB_REF_NAME" build/release/* --draft --verify-tag --title "Kontiki ${GITHUB_REF_NAME#v}" \
            --notes "[Upgrade steps]($GITHUB_SERVER_URL/$GH_REPO/blob/$GITHUB_REF_NAME/docs/release-notes.md)"
