name: test
on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
    inputs:
      full:
        description: Run `.ci/run --full` instead of the check for each change.
        type: boolean
        default: false
permissions:
  contents: read
jobs:
  everything:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-python@v6
        with:
          python-version: |
            3.15
            3.14
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - run: .ci/run ${{ inputs.full && '--full' || '' }}
  versions:
    strategy:
      fail-fast: false
      matrix:
        os: [ubuntu-latest, macos-latest]
        python: ["3.14", "3.15"]
    runs-on: ${{ matrix.os }}
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-python@v6
        with:
          python-version: ${{ matrix.python }}
      - run: pip install '.[dev,web]'
      - run: python -m pytest -n auto --dist loadfile
  lowest-dependencies:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: pip install uv && uv venv
      - run: uv pip install --resolution lowest-direct -e '.[dev,web]'
      - run: . .venv/bin/activate && python -m pytest -n auto --dist loadfile
  action:
    strategy:
      fail-fast: false
      matrix:
        os: [ubuntu-latest, macos-latest]
        old-python: [false]
        include:
          - { os: ubuntu-latest, old-python: true }
    runs-on: ${{ matrix.os }}
    steps:
      - uses: actions/checkout@v6
      - name: Put a Python that is too old for kvctl first on the PATH
        if: matrix.old-python
        uses: actions/setup-python@v6
        with:
          python-version: "3.13"
      - uses: ./.github/actions/cluster
        with:
          redis: "true"
      - run: kvctl put greeting hello && test "$(kvctl get greeting)" = hello
      - run: python3 -c 'import os; assert os.environ["REDIS_URL"]'
      - name: Check that the action left the job's own Python in place
        if: matrix.old-python
        run: python3 -c 'import sys; assert sys.version_info[:2] == (3, 13)'
  image:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v6
      - run: docker build -f .github/Dockerfile -t kvctl .
      - run: test "$(docker run --rm --init kvctl sh -c 'kvctl put k v -q >/dev/null && kvctl get k')" = v
  site:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - run: pip install -c requirements.lock '.[site]' && .ci/site.py site
      - uses: actions/upload-artifact@v7
        with:
          name: site
          path: site
