# Runs all subjects of .ci/subjects.toml side by side. CONTRIBUTING.md explains them.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 3 * * 1"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  subjects:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      names: ${{ steps.list.outputs.names }}
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - id: list
        run: |
          names=$(python3 -S -c 'import json, tests.ci.subjects as ci; print(json.dumps(list(ci.SUBJECTS)))')
          echo "names=$names" >> "$GITHUB_OUTPUT"

  test:
    needs: subjects
    name: ${{ matrix.subject }}
    strategy:
      fail-fast: false
      matrix:
        subject: ${{ fromJSON(needs.subjects.outputs.names) }}
    runs-on: ubuntu-22.04  # the Python that it provides must run on Debian 12
    timeout-minutes: 30
    container:
      image: node:26-bookworm  # Debian 12, with git, a compiler and npm
      options: --init --privileged --shm-size 4g  # tests make network namespaces
    env:
      # Set this variable of the repository to a page that lists PyTorch's CPU builds.
      PIP_FIND_LINKS: ${{ vars.TORCH_CPU_WHEELS }}
      SUBJECT: ${{ matrix.subject }}
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0  # tests run the programs of earlier releases
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/run "$SUBJECT"
