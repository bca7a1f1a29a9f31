"""The memory that a process can still take."""

import subprocess
import sys

import pytest

from p2p_aios.system.memory import free_bytes

SECOND = {"a/b/memory.max": "max", "a/memory.max": 900, "a/memory.current": 800}
FIRST = {"memory/memory.limit_in_bytes": 900, "memory/memory.usage_in_bytes": 800}


@pytest.mark.parametrize(
    ("groups", "files", "free"),
    [
        ("", {}, 2048),
        ("0::/a/b", SECOND | {"a/memory.max": 9000}, 2048),
        ("0::/a/b", SECOND | {"a/memory.current": 901}, 0),
        ("0::/a/b", SECOND | {"a/memory.stat": "anon 7\nactive_file 20\ninactive_file 3"}, 123),
        ("2:memory:/x", FIRST | {"memory/memory.stat": "active_file 1\ntotal_active_file 5"}, 105),
    ],
)
def test_the_tightest_limit_counts_and_cached_files_are_free(
    tmp_path, monkeypatch, groups, files, free
):
    monkeypatch.setenv("AIOS_HOME", str(tmp_path))  # Here no model is mapped.
    texts = {f"sys/fs/cgroup/{name}": text for name, text in files.items()}
    texts |= {"proc/self/cgroup": groups, "proc/meminfo": "MemFree: 1 kB\nMemAvailable:   2 kB"}
    for name, text in texts.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(f"{text}\n")
    assert free_bytes(tmp_path) == free


def test_old_garbage_is_collected_in_a_quiet_program():
    program = """
import gc, threading
from p2p_aios.system import memory

class Cycle:
    def __del__(self):
        collected.set()

collected, old = threading.Event(), Cycle()
old.itself = old
gc.collect()
del old
memory.RELEASE_S = 0.01
memory.release_regularly()
assert collected.wait(60)
"""
    subprocess.run([sys.executable, "-c", program], check=True)


def test_decoded_records_do_not_pile_up_in_a_quiet_program():
    program = """
import threading
from p2p_aios.ledger.compute.records import WORKER_INDEX, WorkerIndex
from p2p_aios.system import memory

stored = WORKER_INDEX.encode(WorkerIndex(()))
first = WORKER_INDEX.decode(stored)
assert WORKER_INDEX.decode(stored) is first
released = threading.Event()
memory.RELEASE_S, memory.release_memory = 0.01, released.set
memory.release_regularly()
assert released.wait(60)
again = WORKER_INDEX.decode(stored)
assert again == first and again is not first
"""
    subprocess.run([sys.executable, "-c", program], check=True)
