# .ci/run chooses the tests and installs what they need. CONTRIBUTING.md explains it.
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
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container:
      image: node:20-bookworm  # Debian 12, with git, a compiler and npm
      options: --init --privileged --shm-size 4g  # tests make network namespaces
    env:
      # Set this variable of the repository to a page that lists PyTorch's CPU builds.
      PIP_FIND_LINKS: ${{ vars.TORCH_CPU_WHEELS }}
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0  # tests run the programs of earlier releases
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - name: The gate, and the subjects that have changed
        if: github.event_name == 'push' || github.event_name == 'pull_request'
        run: .ci/run
      - name: All tests
        if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
        run: .ci/run --all
