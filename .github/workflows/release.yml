name: release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
jobs:
  test:
    uses: ./.github/workflows/test.yml
    with:
      full: true
  wheel:
    needs: test
    runs-on: ubuntu-latest
    environment: pypi
    permissions:
      contents: read
      id-token: write
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: pip install build pipx && python -m build
      - name: Check the tag against the version, and test the wheel
        run: test "$(pipx run --spec dist/*.whl kvctl --version)" = "kvctl ${GITHUB_REF_NAME#v}"
      - uses: pypa/gh-action-pypi-publish@release/v1
