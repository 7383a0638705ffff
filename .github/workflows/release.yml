name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  ci:
    uses: ./.github/workflows/ci.yml

  files:
    needs: ci
    runs-on: ubuntu-latest
    timeout-minutes: 60
    permissions:
      contents: write # for the draft
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          check-latest: true
          cache: false
      - name: Check that the tag is the version in the source
        run: grep -xF "var Version = \"${GITHUB_REF_NAME#v}\"" internal/api/server/version.go
      - run: make release
      # A release cannot hold directories. SHA256SUMS covers the files of the images once they are unpacked.
      - run: tar -C dist --sort=name --owner=0 --group=0 --mtime="@$(git log -1 --format=%ct)" -czf dist/holdfast-image.tar.gz image
      - name: Make a draft with the files and this version's part of the changelog
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          awk -v version="${GITHUB_REF_NAME#v}" '/^## / { inside = $2 == version; next } inside' CHANGELOG.md |
            sed "s|](docs/|]($GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/docs/|g" >"$RUNNER_TEMP/notes.md"
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes-file "$RUNNER_TEMP/notes.md" dist/holdfast* dist/SHA256SUMS
