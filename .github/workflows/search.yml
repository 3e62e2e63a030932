# Runs the full check and looks for new bugs every night. The other workflows use fixed seeds and
# examples.
name: search
on:
  schedule:
    - cron: "23 2 * * *"
  workflow_dispatch:
permissions:
  contents: read
defaults:
  run:
    shell: bash # enables pipefail, so that `tee` does not hide a failure
jobs:
  full:
    uses: ./.github/workflows/test.yml
    with:
      full: true
  simulation:
    runs-on: ubuntu-latest
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: pip install -c requirements.lock -e '.[dev,web]'
      - name: Run fresh seeds, which cover every mode
        # Each run starts at its own multiple of 10,000. Re-running a job repeats its seeds.
        run: >-
          python -m tests.simulation --start "${GITHUB_RUN_ID}0000" --jobs "$(nproc)"
          --seeds 10000 | tee search.log
      - name: Run fresh seeds of the client's reactions to slow nodes
        run: >-
          python -m tests.simulation.slow_nodes --start "${GITHUB_RUN_ID}0000" --jobs "$(nproc)"
          --seeds 1000 | tee -a search.log
      - name: Run fresh seeds of the search for wrong answers under slow links and disks
        run: >-
          python -m tests.simulation.slow_nodes --answers --start "${GITHUB_RUN_ID}0000"
          --jobs "$(nproc)" --seeds 500 | tee -a search.log
      - name: Show how to replay the failures
        if: failure()
        run: |
          {
            echo '```'
            echo "git checkout $GITHUB_SHA"
            sed -n 's/^replay: //p' search.log
            echo '```'
          } | tee -a "$GITHUB_STEP_SUMMARY"
  properties:
    runs-on: ubuntu-latest
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: pip install -c requirements.lock -e '.[dev,web]'
      - name: Try new Hypothesis examples
        run: >-
          python -m pytest -n auto --dist loadfile -m hypothesis --long --hypothesis-profile search
          --hypothesis-seed "$GITHUB_RUN_ID" | tee search.log
      - name: Show how to replay the failures
        if: failure()
        run: |
          {
            echo 'The log of the previous step has the minimal failing examples.'
            echo '```'
            echo "git checkout $GITHUB_SHA"
            sed -n 's/^FAILED //p' search.log | while read -r line; do
              printf 'python -m pytest --long --hypothesis-profile search --hypothesis-seed %s %q\n' \
                "$GITHUB_RUN_ID" "${line%% - *}"
            done
            echo '```'
          } | tee -a "$GITHUB_STEP_SUMMARY"
