# `just` lists the recipes; `just demo` is the one to start with.
set shell := ["bash", "-euo", "pipefail", "-c"]

bin := ".venv/bin"

[private]
default:
    @just --list

# Create .venv with everything to run and to test
setup:
    [ -d .venv ] || python3.14 -m venv .venv
    {{ bin }}/pip install -q uv
    {{ bin }}/uv sync -q --compile-bytecode --extra test

# Four validators, a Ray head and contributors train a network; ends by itself
demo *arguments: setup
    {{ bin }}/uv run aios testnet demo {{ arguments }}

# Every test, the slow ones too, on up to four cores at once
test *arguments: setup
    {{ bin }}/uv run --extra test pytest -n logical --maxprocesses 4 --dist loadgroup {{ arguments }}

# The README's tests: the core, the SDK, and one testnet that trains
test-quick *arguments: (test '--part quick' arguments)

# The tests that are not marked slow
test-fast *arguments: (test '-m "not slow"' arguments)

# Format, then layers, style and types
lint: setup
    {{ bin }}/ruff format .
    {{ bin }}/ruff check .
    {{ bin }}/lint-imports --no-logo
    {{ bin }}/mypy

# Build the manual as a site with search, in build/site
docs: setup
    NO_MKDOCS_2_WARNING=1 {{ bin }}/mkdocs build
    @echo "To read and search it: {{ bin }}/python -m http.server --bind 127.0.0.1 --directory build/site"

# A user-facing benchmark, e.g. `just bench finality --json`
bench name *arguments: setup
    {{ bin }}/uv run aios bench {{ name }} {{ arguments }}

# Write tests/releases/data/COMMIT, what a release stores, with these makers, and the lock of its formats
freeze-release commit *makers:
    #!/usr/bin/env bash
    set -euo pipefail
    name=$(git rev-parse --short=7 --verify {{ quote(commit + "^{commit}") }})
    data=tests/releases/data/$name
    [ -z "$(git ls-files "$data")" ] || { echo "$data is frozen already" >&2; exit 1; }
    for maker in {{ makers }}; do
        {{ bin }}/python -m tests.releases.old_program "$name" "tests.releases.$maker" "$data"
    done
    lock=$({{ bin }}/python -m tests.releases.old_program "$name" tests.releases.formats.describe)
    git mv tests/releases/lock-*.txt "tests/releases/lock-$name.txt"
    echo "$lock" > "tests/releases/lock-$name.txt"
    echo "wrote $data and tests/releases/lock-$name.txt"

# What CI runs, in a clean copy of the last commit: 45 minutes at most. Also `--owed`, `--all`, or subjects
ci *arguments:
    .ci/run {{ arguments }}
