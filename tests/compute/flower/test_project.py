"""What the hash of an app covers, and its settings. No Flower is needed."""

import sys
from dataclasses import replace
from pathlib import Path

import pytest

from compute.contributor.api import read_site_config
from compute.flower.metrics import METRICS_MAX, average_metrics, measure_metrics
from compute.flower.project import find_python, parse_config, read_project
from p2p_aios.errors import Invalid
from testnet.folder.layout import SITE_FILE, layout_at
from testnet.trials.study_network import LocalSites, create_sites
from tests.compute.flower.apps import install, write_app
from tests.live.aios_here import AiosHere


def put(path, text="x = 1"):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)


def test_the_hash_follows_code_and_not_data_outputs_or_environments(tmp_path):
    app = write_app(tmp_path / "app")
    hashes = [read_project(write_app(tmp_path / "elsewhere")).hash]
    for name in (
        *("data/a.csv", "results.json", "logs/run/hparams.yaml", "site.toml", "sums/rows.json"),
        *(".venv/lib/a.py", "env/pyvenv.cfg", "env/a.py", "build/lib/sums/app.py"),
        "sums/__pycache__/app.cpython-311.pyc",
    ):
        put(app / name)
    (app / "sums" / "loop").symlink_to(app)
    assert read_project(app).hash == hashes[0]
    put(tmp_path / "common" / "a.py")
    (app / "common").symlink_to(tmp_path / "common")
    for name in ("common/b.py", "numpy.py", "sums/b.pyc", "data/b.so", "sums/conf/net.yaml"):
        put(app / name)
        hashes.append(read_project(app).hash)
    (app / "numpy.py").rename(app / "other.py")
    assert len({*hashes, read_project(app).hash}) == 7


def test_the_copy_has_the_code_as_it_was_read_and_links_the_data(tmp_path):
    app = write_app(tmp_path / "app", "old")
    put(app / "sums" / "rows.csv", "rows")
    project = read_project(app)
    for name in ("sums/app.py", "sums/late.py", "sums/__pycache__/app.pyc"):
        put(app / name)
    project.copy_to(tmp_path / "copy")
    copied = {path.name: path.read_text() for path in (tmp_path / "copy" / "sums").iterdir()}
    assert copied == {"app.py": "old", "rows.csv": "rows"}


@pytest.mark.parametrize("text", [None, "[", "[project]", "tool = 3", "\0"])
def test_what_is_no_app_is_refused(tmp_path, text):
    if text is not None:
        put(tmp_path / "pyproject.toml", text)
    with pytest.raises(Invalid, match=r"flower_app_malformed: .*pyproject\.toml"):
        read_project(tmp_path)


def test_the_fault_of_a_file_of_settings_is_named(tmp_path):
    put(file := tmp_path / "SITE.TOML", "n = 1")
    assert parse_config([str(file)]) == {"n": 1}
    put(file, "n = 1\npath = a.csv")
    with pytest.raises(Invalid, match=r"flower_config_malformed: .*not TOML at line 2"):
        parse_config([str(file)])


def test_settings_are_spelled_as_in_flower(tmp_path):
    put(tmp_path / "a.toml", "n = 1\n[step]\nsize = 2.5")
    texts = [str(tmp_path / "a.toml"), """n=2 on=true path="a b.toml" q='"'"""]
    expected = {"n": 2, "step.size": 2.5, "on": True, "path": "a b.toml", "q": '"'}
    assert parse_config(texts) == expected
    for wrong in ("path=/a", "n = 1", "n=[1]", "missing.toml", "n=1 stray"):
        with pytest.raises(Invalid, match="flower_config_malformed"):
            parse_config([wrong])
    project = read_project(write_app(tmp_path))
    assert project.run_config({"step.size": 1})["step.size"] == 1
    with pytest.raises(Invalid, match="declares no setting 'lr'"):
        project.run_config({"lr": 1})
    config = expected | {"odd": "ä\\\"' \\", "far": float("inf")}
    app, layout = replace(install(tmp_path), node_config=config), layout_at(tmp_path / "net")
    create_sites(LocalSites(()), [app], (), layout)
    assert read_site_config(layout.worker("worker-0") / SITE_FILE).studies.app == app


def test_a_missing_environment_is_explained(tmp_path):
    app = install(write_app(tmp_path))
    with pytest.raises(Invalid, match=f"python3 -m venv {tmp_path}/.venv && "):
        find_python(tmp_path, None)
    put(
        python := tmp_path / ".venv" / "bin" / "python", f'#!/bin/sh\nexec {sys.executable} -S "$@"'
    )
    python.chmod(0o700)
    assert find_python(tmp_path, None) == find_python(Path(), tmp_path / ".venv") == python
    with pytest.raises(Invalid, match="lacks flwr"):
        replace(app, python=python).check_environment()


def test_metrics_are_weighted_and_need_the_same_names():
    def mean(*replies):
        return average_metrics(
            [*map(sum, zip(*(measure_metrics(*r) for r in replies), strict=True))]
        )

    both = mean((1, {"b": -4, "a": [1e15]}), (3, {"a": [1e15], "b": 0.0}), (0, {"other": 1}))
    assert (both.sites, both.weight, both.means) == (2, 4, {"a[0]": 1e15, "b": -1})
    assert mean((1, {"a": 1}), (1, {"c": 1})).means is None
    for reply in ((-1, {}), (float("nan"), {}), (1, {"a": [0] * (METRICS_MAX + 1)})):
        with pytest.raises(Invalid, match="flower_reply_unfit"):
            measure_metrics(*reply)


def test_the_owner_must_approve_the_printed_hash_and_allow_averaging(tmp_path):
    aios, app = AiosHere({"AIOS_HOME": str(tmp_path / "home")}), write_app(tmp_path / "app")
    shown = aios("worker", "app", app)
    assert shown == {"hash": read_project(app).hash, "files": ["pyproject.toml", "sums/app.py"]}
    join = "worker", "join", "--rpc=http://127.0.0.1:9", "--allow-study=flower", f"--app={app}"
    join += "--require-approval", f"--app-python={sys.executable}"
    approved = f"--app-hash={shown['hash']}", "--allow-averaging"
    for words, said in (
        (approved[:1], "--allow-averaging"),
        (approved[1:], "--app-hash"),
        ((approved[1], "--app-hash=00"), "flower_app_changed"),
        ((*approved, "--epsilon=3"), "(--epsilon) cannot hold"),
    ):
        status, _, errors = aios.run(*join, *words)
        assert status != 0
        assert said in errors
    assert "(--epsilon) cannot hold" in aios.run("study", "flower", app, "--epsilon=1")[2]
