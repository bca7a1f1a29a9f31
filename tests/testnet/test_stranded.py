"""What the rescue of a stranded node deletes. `tests/live/test_testnet_pruning.py` has it all."""

from contextlib import nullcontext
from pathlib import Path
from types import SimpleNamespace

import trio

from testnet.ensemble import stranded
from testnet.ensemble.service import ServicePhase
from testnet.folder.creation import Wish, create
from testnet.folder.layout import layout_at


async def test_blocks_that_the_user_has_moved_aside_stay(tmp_path, monkeypatch):
    layout = layout_at(tmp_path / "net")
    plan = create(layout, Wish(nodes=1, has_ray=False))
    data = layout.node("node-0") / "data"
    (data / "until-7").mkdir(parents=True)

    async def run_process(command, **_):
        if "snapshot" in command:
            (data / "until-900").mkdir()
        else:
            Path(command[-1]).touch()

    monkeypatch.setattr(trio, "run_process", run_process)
    monkeypatch.setattr("testnet.faults.kept_down", lambda *_: nullcontext())
    monkeypatch.setattr("p2p_aios.node.api.copy_lasting", lambda *_: None)
    spec = SimpleNamespace(name="node-0", environment={})
    node = SimpleNamespace(spec=spec, phase=ServicePhase.STARTING)
    await stranded._skip_ahead(SimpleNamespace(layout=layout, plan=plan), node, plan.nodes[0])
    assert [folder.name for folder in data.glob("until-*")] == ["until-7"]
