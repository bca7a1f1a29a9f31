"""Real nodes: a backup of a running validator, started beside its original and after it."""

import json
from dataclasses import replace

import pytest
import trio

from p2p_aios.codec import schema
from p2p_aios.crypto.keystore import save_keystore
from p2p_aios.node.backup.reading import restore_backup
from p2p_aios.node.voting.restoring import allow_resuming
from p2p_aios.system.children import python_command
from p2p_aios.units import Millis
from tests.live.node_cluster import QUICK, open_cluster

pytestmark = pytest.mark.slow
CONFIG = """\
[node]
genesis = "genesis.json"
data = "{data}"
peer_key = "peer.pem"
validator_key = "validator.pem"
[network]
listen = "/ip4/127.0.0.1/tcp/0"
"""


async def save(cluster, member):
    """With the command, because LMDB lets a process open a folder only once."""
    folder = cluster.folder / f"{member.name}-settings"
    folder.mkdir()
    (folder / "genesis.json").write_text(json.dumps(schema.to_json(cluster.founders.genesis)))
    save_keystore(folder / "peer.pem", member.identity.peer, None)
    save_keystore(folder / "validator.pem", member.identity.validator, None)
    (folder / "node.toml").write_text(CONFIG.format(data=member.folder))
    words = ("node", "backup", "--config", folder / "node.toml", "--out", folder / "saved.zip")
    await trio.run_process(python_command("p2p_aios.cli.main", *words), capture_stdout=True)
    return folder / "saved.zip"


async def restore(cluster, saved, name, identity):
    await trio.to_thread.run_sync(restore_backup, saved, cluster.folder / name, lambda _: None)
    return await cluster.start(f"{name}/data", identity)


async def test_a_restored_validator_waits_for_its_original_and_resumes_a_stall(tmp_path, caplog):
    params = replace(QUICK, block_interval_ms=Millis(100), epoch_blocks=1200)
    async with open_cluster(tmp_path, params=params) as cluster:
        *others, original = [await cluster.start_validator(seat) for seat in range(4)]
        await cluster.until(lambda: not any(m.parts.voting.core.is_silent for m in cluster.members))
        await cluster.until_height(5)
        saved = await save(cluster, original)

        twin = await restore(cluster, saved, "twin", original.identity)
        assert twin.height >= 5
        later = cluster.height + 25
        await cluster.until(lambda: others[0].height > later)
        assert twin.parts.voting.core.is_listening or original.parts.voting.core.is_silent
        await cluster.stop(original)
        await cluster.until(lambda: not twin.parts.voting.core.is_silent)

        await cluster.stop(twin)
        await cluster.stop(others[2])
        again = await restore(cluster, saved, "again", original.identity)
        await cluster.until(lambda: again.height == others[0].height == others[1].height)
        height, chain_id = again.height, again.parts.chain.chain_id
        assert again.parts.voting.core.is_listening
        await cluster.stop(again)
        assert allow_resuming(again.folder / "journal", chain_id, height)
        await cluster.start(again.name, again.identity)
        await cluster.until_height(height + 5)
    assert "voted twice" not in caplog.text
