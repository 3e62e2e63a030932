name: kvctl cluster
description: Start a local Dynamo-style key-value cluster for the remaining steps of the job.
inputs:
  nodes:
    description: Number of nodes.
    default: "3"
  options:
    description: Additional options for `kvctl up`, such as `--mode strict -r 2 -w 2`.
    default: ""
  redis:
    description: Whether to start the Redis gateway on port 6379 and set REDIS_URL.
    default: "false"
runs:
  using: composite
  steps:
    - name: Check the runner's Python version
      id: own
      shell: bash
      run: |
        if python3 -c 'import sys; sys.exit(sys.version_info < (3, 14))'; then
          echo python=python3 >>"$GITHUB_OUTPUT"
        fi
    - name: Set up a newer Python for kvctl
      id: later
      if: steps.own.outputs.python == ''
      uses: actions/setup-python@v6
      with:
        python-version: "3.15"
        update-environment: false
    - name: Install kvctl
      shell: bash
      env:
        PYTHON: ${{ steps.own.outputs.python || steps.later.outputs.python-path }}
        FALLBACK: ${{ steps.later.outputs.python-path }}
      run: |
        # In a container job, setup-python's interpreter finds libpython only through this variable.
        # Set it for kvctl alone, so that the job keeps its own Python.
        setup=
        if [ -n "$FALLBACK" ]; then
          lib=$(dirname "$(dirname "$FALLBACK")")/lib
          setup="export LD_LIBRARY_PATH=$(printf %q "$lib")\${LD_LIBRARY_PATH:+:\$LD_LIBRARY_PATH}"
          eval "$setup"
        fi
        "$PYTHON" -m venv "$RUNNER_TEMP/kvctl"
        "$RUNNER_TEMP/kvctl/bin/pip" install --quiet "$GITHUB_ACTION_PATH/../../.."
        mkdir -p "$RUNNER_TEMP/kvctl-path"
        printf '#!/usr/bin/env bash\n%s\nexec %q "$@"\n' "$setup" "$RUNNER_TEMP/kvctl/bin/kvctl" \
          >"$RUNNER_TEMP/kvctl-path/kvctl"
        chmod +x "$RUNNER_TEMP/kvctl-path/kvctl"
        echo "$RUNNER_TEMP/kvctl-path" >>"$GITHUB_PATH"
    - name: Start the cluster
      shell: bash
      env:
        NODES: ${{ inputs.nodes }}
        OPTIONS: ${{ inputs.options }}
        REDIS: ${{ inputs.redis }}
      run: |
        # shellcheck disable=SC2086 # OPTIONS is split on spaces intentionally
        kvctl up -n "$NODES" $OPTIONS
        if [ "$REDIS" = true ]; then kvctl gateway redis; fi
        kvctl exec -- env | grep -E '^(KVCTL_|REDIS_URL=)' >>"$GITHUB_ENV"
