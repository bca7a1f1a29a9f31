# Simulates consensus with new seeds each night. docs/developers/experiments.md explains it.
name: Simulate

on:
  schedule:
    - cron: "43 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  simulate:
    name: ${{ matrix.nodes }} validators
    strategy:
      fail-fast: false
      matrix:
        include:
          - {nodes: 4, worlds: 10000}
          - {nodes: 7, worlds: 2000}
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    env:
      NODES: ${{ matrix.nodes }}
      WORLDS: ${{ matrix.worlds }}
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: python3.14 -m venv .venv && .venv/bin/pip install -q uv && .venv/bin/uv sync
      - name: Simulate the worlds of this day
        run: |
          # Each day has 100,000 seeds of its own.
          options=(--seed "$(date -u +%Y%m%d)00000" --worlds "$WORLDS" --nodes "$NODES")
          echo "At $GITHUB_SHA: python -m testnet.lab.simulate ${options[*]}" | tee -a "$GITHUB_STEP_SUMMARY"
          .venv/bin/python -m testnet.lab.simulate "${options[@]}"
