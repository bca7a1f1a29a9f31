"""The modules of 0.13.1 that have become `compute.sdk.buying` keep all their public names."""

import ast
from importlib import import_module

import pytest

from tests.releases.old_program import share_release


def public_names(file):
    for node in ast.parse(file.read_text()).body:
        match node:
            case ast.AnnAssign(target=ast.Name(id=name)) | ast.Assign(targets=[ast.Name(id=name)]):
                pass
            case _:
                name = getattr(node, "name", "_")
        if not name.startswith("_"):
            yield name


@pytest.mark.slow
def test_each_released_name_can_be_imported(tmp_path_factory):
    folder = share_release("381bba5", tmp_path_factory).source / "compute/sdk"
    files = [*folder.glob("batch_*.py"), *folder.glob("training_*.py")]
    assert len(files) == 9
    for file in (*files, folder / "jobs.py", folder / "trainings.py"):
        module, names = import_module(f"compute.sdk.{file.stem}"), set(public_names(file))
        assert names
        assert names <= vars(module).keys(), file.name


def test_an_alias_gives_the_objects_of_today():
    import compute.sdk.batch_journal

    from compute.sdk import training_ledger
    from compute.sdk.buying import cancelling, journal

    assert compute.sdk.batch_journal is journal
    assert journal.__spec__.name == "compute.sdk.buying.journal"
    assert training_ledger.cancel_trial is cancelling.cancel_trial
    with pytest.raises(ModuleNotFoundError):
        import_module("compute.sdk.batch_nothing")
