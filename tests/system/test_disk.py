"""Logs and caches stay within their bounds, and a disk that fills up is told."""

import os
import shutil
from pathlib import Path

import trio

from compute.contributor import running
from compute.studies.frozen import cache
from p2p_aios.node.work import gateway
from p2p_aios.system.disk import LOG_BYTES_MAX, bound_log, is_in_memory, measure_bytes, trim_cache

BLOCK = os.urandom(1 << 16)


def test_a_log_that_grew_too_large_moves_aside(tmp_path: Path) -> None:
    log = tmp_path / "node.log"
    bound_log(log, 10)
    log.write_text("0123456789")
    bound_log(log, 10)
    assert log.read_text() == "0123456789"
    with open(log, "a") as writer:
        writer.write("x")
        writer.flush()
        bound_log(log, 10)
        writer.write("after")
    assert log.with_name("node.log.1").read_text() == "0123456789x"
    assert log.read_text() == "after"


def test_only_the_end_of_a_huge_log_is_kept_and_it_stays_private(tmp_path):
    (log := tmp_path / "app-output").touch(0o600)
    log.write_bytes(bytes(2 * LOG_BYTES_MAX) + b"last")
    bound_log(log)
    aside = tmp_path / "app-output.1"
    assert (aside.stat().st_size, aside.stat().st_mode & 0o777) == (LOG_BYTES_MAX, 0o600)
    assert aside.read_bytes().endswith(b"last")


def test_a_log_is_cut_also_if_it_cannot_be_moved(tmp_path):
    (log := tmp_path / "node.log").write_text("long")
    (tmp_path / "node.log.1").mkdir()
    bound_log(log, 1)
    assert log.read_text() == ""


async def test_the_log_of_a_gateway_is_bounded(tmp_path, monkeypatch):
    monkeypatch.setattr(gateway, "LOG_CHECK_S", 0.01)
    (log := tmp_path / gateway.GATEWAY_LOG).write_bytes(bytes(LOG_BYTES_MAX + 1))
    config = gateway.GatewayConfig(command=("true",), ray=(), log_file=log)
    with trio.fail_after(60):
        async with gateway.open_gateway(config):
            while log.stat().st_size:
                await trio.sleep(0.01)


def test_a_cache_loses_its_least_recently_used_files(tmp_path):
    for name, read_s, written_s in (("read", 9, 1), ("old", 2, 2), ("new", 3, 3)):
        (tmp_path / name).write_bytes(BLOCK)
        os.utime(tmp_path / name, (read_s, written_s))
    size = measure_bytes(tmp_path / "old")
    for count, left in ((3, {"read", "old", "new"}), (2, {"read", "new"}), (1, {"read"})):
        trim_cache([*tmp_path.iterdir(), tmp_path / "gone"], count * size)
        assert {path.name for path in tmp_path.iterdir()} == left


def test_the_embeddings_of_an_unused_encoder_give_way(tmp_path, monkeypatch):
    monkeypatch.setattr(cache, "EMBEDDING_BYTES_MAX", 2 * len(BLOCK))
    own = tmp_path / cache.FOLDER / "of-the-user.sqlite"
    own.parent.mkdir()
    own.write_bytes(BLOCK)
    for encoder in (b"old", b"new"):
        for file in tmp_path.glob("*/*.sqlite"):
            os.utime(file, (1, 1))
        embeddings = cache.EmbeddingCache(tmp_path, encoder)
        embeddings.put({b"row": BLOCK})
        embeddings.close()
    for encoder, value in ((b"new", BLOCK), (b"old", None)):
        embeddings = cache.EmbeddingCache(tmp_path, encoder)
        assert embeddings.get(b"row") == value
        embeddings.close()
    assert own.exists()


def test_a_measurement_follows_no_link(tmp_path):
    (tmp_path / "file").write_bytes(BLOCK)
    (tmp_path / "loop").symlink_to(tmp_path)
    assert len(BLOCK) <= measure_bytes(tmp_path) < 2 * len(BLOCK)
    assert measure_bytes(tmp_path / "none") == 0


def test_the_nearest_mount_tells_whether_a_folder_is_memory(tmp_path):
    mounts = tmp_path / "mounts"
    mounts.write_text("a / ext4 rw\nb /in\\040memory tmpfs rw\nc /in\\040memory/disk xfs rw\n")
    folders = ("/other", "/in memory/ray", "/in memory/disk/ray")
    assert [is_in_memory(Path(folder), mounts) for folder in folders] == [False, True, False]
    assert not is_in_memory(tmp_path, tmp_path / "none")


async def test_a_worker_warns_once_whenever_its_disk_runs_low(
    tmp_path, monkeypatch, caplog, autojump_clock
):
    assert autojump_clock.autojump_threshold == 0
    free_mib, usage = [4096, 900, 800, 4096, 700], shutil.disk_usage(tmp_path)
    monkeypatch.setattr(shutil, "disk_usage", lambda _: usage._replace(free=free_mib.pop(0) << 20))
    with trio.move_on_after(4.5 * running.DISK_CHECK_S) as waiting:
        await running.warn_of_low_space(tmp_path)
    assert waiting.cancelled_caught
    assert [message.split()[1] for message in caplog.messages] == ["900", "700"]
