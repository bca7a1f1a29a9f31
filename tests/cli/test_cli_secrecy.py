"""Whatever is wrong with a key, token or passphrase, no command tells a piece of it."""

import logging
from collections.abc import Callable
from pathlib import Path

import pytest

from p2p_aios.crypto import pkcs8
from p2p_aios.crypto.keys import KeyPair
from tests.cli.conftest import Run
from tests.secrecy import leak_in, spellings_of_key, spellings_of_text

KEY = KeyPair.from_secret(bytes.fromhex("c1a5") * 15 + b"\x17\x2b")
PASSPHRASE = "correct horse battery staple"
TOKEN = "tok3n-0f-the-n0de-4711"
SPELLINGS = [
    *spellings_of_key(KEY),
    *spellings_of_text(PASSPHRASE),
    *spellings_of_text(TOKEN),
]
Refused = Callable[..., None]
NODE = """
[node]
genesis = "genesis.json"
data = "data"
peer_key = "peer.pem"
{node}

[network]
listen = "/ip4/127.0.0.1/tcp/0"

[rpc]
listen = "127.0.0.1:0"
{rpc}
"""


@pytest.fixture
def refused(run: Run, caplog: pytest.LogCaptureFixture) -> Refused:
    """Run a command that must fail, and look for secrets in all that it says."""
    caplog.set_level(logging.DEBUG)

    def run_once(*arguments: str) -> None:
        for more in ((), ("--json",)):
            ran = run(*arguments, *more)
            told = f"{ran.out}\n{ran.err}\n{caplog.text}"
            assert leak_in(told, SPELLINGS) is None, (arguments[:3], told)
            assert ran.code != 0, arguments[:3]
            assert "Traceback" not in told

    return run_once


def damaged_keys() -> dict[str, bytes]:
    pem = pkcs8.encode_pem(KEY)
    lines = pem.decode().splitlines()
    return {
        "twice": pem + pem,
        "cut": pem[:-40],
        "utf16": pem.decode().encode("utf-16"),
        "bare": "".join(lines[1:-1]).encode(),
        "hex": KEY.secret.hex().encode(),
        "sec1": pem.replace(b"PRIVATE KEY", b"EC PRIVATE KEY"),
        "stray": "\n".join([*lines[:2], "A", *lines[2:]]).encode(),
        "escaped": pem.replace(b"\n", b"\\n"),
    }


@pytest.mark.parametrize("name", damaged_keys())
def test_damaged_keys(refused: Refused, tmp_path: Path, name: str) -> None:
    path = tmp_path / "peer.pem"
    path.write_bytes(damaged_keys()[name])
    path.chmod(0o600)
    (tmp_path / "node.toml").write_text(NODE.format(node="", rpc=""))
    refused("key", "import", "a", str(path), "--no-passphrase")
    refused("key", "show", str(path))
    refused("key", "export-public", str(path))
    refused("tx", "send", str(path), "1")
    refused("tx", "send", "aios1qqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqq", "1", "-k", str(path))
    refused("worker", "retire", "--key", str(path))
    refused("node", "address", "--config", str(tmp_path / "node.toml"))


@pytest.mark.parametrize(
    "secret", [KEY.secret.hex(), str(int(KEY.secret.hex(), 16)), pkcs8.encode_pem(KEY).decode()]
)
def test_a_key_in_place_of_its_name_or_file(refused: Refused, tmp_path: Path, secret: str) -> None:
    refused("tx", "send", secret, "1")
    refused("account", "show", secret)
    refused("worker", "retire", "--key", secret)
    refused("key", "show", secret)
    refused("key", "import", "a", secret)
    refused("key", "import", "a", "b", secret)
    refused("key", secret)
    refused(secret)
    quoted = secret.replace("\n", "\\n")
    for field in ("validator_key", "passphrase_file"):
        (tmp_path / "node.toml").write_text(NODE.format(node=f'{field} = "{quoted}"', rpc=""))
        (tmp_path / "peer.pem").unlink(missing_ok=True)
        refused("node", "address", "--config", str(tmp_path / "node.toml"))


def test_passphrases(refused: Refused, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pkcs8, "PBKDF2_ROUNDS", 1)
    path, file = tmp_path / "peer.pem", tmp_path / "pass"
    path.write_bytes(pkcs8.encrypt_pem(KEY, "another one"))
    path.chmod(0o600)
    show = ("key", "import", "a", str(path))
    refused(*show, "--passphrase-file", PASSPHRASE)
    refused("key", "new", "a", "--passphrase", PASSPHRASE)
    refused("key", "new", "a", PASSPHRASE)
    text = PASSPHRASE.encode()
    for data in (text, text * 400, PASSPHRASE.encode("utf-16"), text + b"\xff", b"\n" + text):
        file.write_bytes(data)
        file.chmod(0o600)
        refused(*show, "--passphrase-file", str(file))
        (tmp_path / "node.toml").write_text(NODE.format(node='passphrase_file = "pass"', rpc=""))
        refused("node", "address", "--config", str(tmp_path / "node.toml"))
    monkeypatch.setenv("AIOS_PASSPHRASE", PASSPHRASE)
    refused(*show)


@pytest.mark.parametrize(
    "line",
    [
        'token = "{}',
        "token = {}",
        'token = "{}" "{}"',
        'token = "{}"\ntoken = "{}"',
        '"{}" = "token"',
        'token = ["{}"]',
        'token = "{}é"',
        'token = "{}\\n"',
        "token {}",
        "[{}]\n[{}]",
        '{{"{}" = 1, "{}" = 1}}',
        'x = {{"{}" = 1, "{}" = 1}}',
        'token = "\\{}"',
    ],
)
def test_tokens_beside_a_slip(refused: Refused, home: Path, tmp_path: Path, line: str) -> None:
    text = line.replace("{}", TOKEN).replace("{{", "{").replace("}}", "}")
    (tmp_path / "node.toml").write_text(NODE.format(node="", rpc=text))
    refused("node", "address", "--config", str(tmp_path / "node.toml"))
    refused("doctor", "--config", str(tmp_path / "node.toml"))
    home.mkdir()
    (home / "config.toml").write_text(f'default = "a"\n[profiles.a]\n{text}\n')
    refused("node", "status", "--rpc", "127.0.0.1:9")


@pytest.mark.parametrize("end", ["\nx", "\udcff", "\x01", " \r x"])
def test_tokens_that_no_header_carries(
    refused: Refused, monkeypatch: pytest.MonkeyPatch, end: str
) -> None:
    monkeypatch.setenv("AIOS_TOKEN", TOKEN + end)
    refused("node", "status", "--rpc", "127.0.0.1:9")
    refused("events", "follow", "--count", "1", "--rpc", "127.0.0.1:9")
    refused("node", "status", "--rpc", f"http://me:{TOKEN}@127.0.0.1:9")
