# The hooks use the tools of the activated environment, so their versions match requirements.lock.
repos:
  - repo: local
    hooks:
      - id: ruff-check
        name: ruff check
        entry: ruff check --force-exclude
        language: system
        types: [python]
      - id: ruff-format
        name: ruff format
        entry: ruff format --force-exclude
        language: system
        types: [python]
      - id: imports
        name: import every module
        entry: python -m tests.support.import_check
        language: system
        types: [python]
        pass_filenames: false
