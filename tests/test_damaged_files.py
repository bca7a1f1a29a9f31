"""Every file that people hand us, in every state that files get into: a fault with a code."""

import os
from collections.abc import Callable
from pathlib import Path

import pytest

from compute.cluster.environment import check_token
from compute.contributor.enrolment import PIN, settle_chain
from compute.hub.api import read_tools
from compute.models.local_data import load_local_data
from compute.planning.taskfile import read_task
from compute.privacy.budget import PrivacyBudget
from p2p_aios import documents
from p2p_aios.cli.shell.arguments import read_passphrase
from p2p_aios.crypto.keystore import load_keystore
from p2p_aios.crypto.publichalf import read_public_half
from p2p_aios.errors import AiosError
from p2p_aios.node.config import load_config
from p2p_aios.node.identity import load_genesis
from p2p_aios.sdk.blobs import read_blob_file
from p2p_aios.sdk.checkpoint import read_checkpoint
from p2p_aios.sdk.transfer_file import read_transfers
from p2p_aios.system.settings import FILE, read_settings

Load = Callable[[Path], object]


def settings(path: Path) -> object:
    path.rename(path.with_name(FILE))
    return read_settings(path.parent)


def public_half(path: Path) -> object:
    path.rename(path.with_name("key.pub"))
    key = path.with_name("key.pem")
    key.write_text("-----BEGIN ENCRYPTED PRIVATE KEY-----")
    key.chmod(0o600)
    return read_public_half(key)


async def _settle(folder: Path) -> object:
    return await settle_chain(folder, None, None, None)


def chain_pin(path: Path) -> object:
    import trio

    path.rename(path.with_name(PIN))
    return trio.run(_settle, path.parent)


LOADERS: dict[str, Load] = {
    "configuration": load_config,
    "settings": settings,
    "genesis": load_genesis,
    "task": read_task,
    "tools": read_tools,
    "transfers": read_transfers,
    "key": lambda path: load_keystore(path, "pass"),
    "public half": public_half,
    "cluster token": check_token,
    "data": load_local_data,
    "chain pin": chain_pin,
    "checkpoint": read_checkpoint,
    "privacy budget": lambda path: PrivacyBudget(path, 1.0),
}
TAKES_ANYTHING: dict[str, Load] = {
    "passphrase": lambda path: read_passphrase(path, ""),
    "blob": read_blob_file,
}
"""Any bytes, or any line of text, may be one."""
DAMAGED = {
    "empty": b"",
    "mark alone": b"\xef\xbb\xbf",
    "UTF-16": '{"a": 1}'.encode("utf-16"),
    "Latin-1": "caf\u00e9 = 1".encode("latin-1"),
    "zeros": bytes(4096),
    "random": bytes(range(255, 0, -1)) * 9,
    "deep arrays": b"[" * 100_000,
    "deep tables": b'{"a":' * 100_000,
    "long number": b"a = " + b"9" * 10_000,
    "long exponent": b"a = 1e" + b"9" * 40,
    "another document": b"<html>\n<body>404</body>\n</html>\n",
}


@pytest.fixture(autouse=True)
def _impatient(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(documents, "PIPE_WAIT_S", 0.02)


def fault_of(load: Load, path: Path) -> str:
    with pytest.raises(AiosError) as caught:
        load(path)
    message = caught.value.message
    assert 10 < len(message) < 600
    assert not any(word in message for word in ("Errno", "codec", "0x", "object at", "pickle"))
    return caught.value.code


@pytest.mark.parametrize("damage", DAMAGED)
@pytest.mark.parametrize("name", LOADERS)
def test_damaged_content(tmp_path: Path, name: str, damage: str) -> None:
    path = tmp_path / "given"
    path.write_bytes(DAMAGED[damage])
    path.chmod(0o600)
    if (name, damage) in (("settings", "empty"), ("settings", "mark alone")):
        assert settings(path), "an empty file sets nothing"
    else:
        fault_of(LOADERS[name], path)


@pytest.mark.parametrize(
    "make",
    [Path.mkdir, lambda path: os.mkfifo(path, 0o600), lambda path: path.symlink_to("gone")],
    ids=["folder", "pipe", "dangling link"],
)
@pytest.mark.parametrize("name", [*LOADERS, *TAKES_ANYTHING])
def test_what_is_no_file(tmp_path: Path, name: str, make: Callable[[Path], None]) -> None:
    path = tmp_path / "given"
    make(path)
    fault_of((LOADERS | TAKES_ANYTHING)[name], path)
