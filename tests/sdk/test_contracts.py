"""Contracts from Python: the ABI, builds, the contracts that come with AIOS, and proven reads."""

import os
import random
import subprocess
import sys
from dataclasses import replace
from functools import cache

import pytest
import trio

from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.ledger.contracts.records import CONTRACT_VALUES, value_key
from p2p_aios.sdk import Client, contracts
from p2p_aios.sdk.contracts import project
from p2p_aios.sdk.contracts.abi import decode_fields, parse_abi, read_abi
from p2p_aios.solo.contracts import open_contract_chain
from p2p_aios.vm.binary import with_only_custom
from p2p_aios.vm.program import read_program
from tests.ledger.contracts.deploying import COUNTER
from tests.rpc.serving import serving
from tests.rpc.world import ALICE, BOB, GENESIS, await_histories, keeping_histories

EVERY = "all(a: bool, b: u32, c: i64, d: address, e: text, f: bytes, g: u64[], h: hash)"
VALUES = (True, 7, -2, bytes(20), "é", b"\x01", [1, 2**64 - 1], bytes(32))
token_code = cache(lambda: project.build_template("token"))


def test_values_have_the_bytes_of_the_manual():
    method = parse_abi(EVERY).method("all")
    encoded = method.encode(VALUES)
    parts = ("01", "07000000", "fe" + "ff" * 7, "00" * 20, "02000000c3a9", "0100000001")
    assert encoded.hex() == "".join((*parts, "02000000", "01" + "00" * 7, "ff" * 8, "00" * 32))
    assert tuple(decode_fields(method.parameters, encoded).values()) == VALUES
    for misfit in (encoded[:-1], encoded + b"\0", encoded.replace(b"\xc3", b"\xff")):
        assert decode_fields(method.parameters, misfit) is None
    assert decode_fields({"a": "text[]"}, b"\xff" * 4) is None


@pytest.mark.parametrize(
    ("place", "value"),
    [(0, 1), (1, -1), (1, 2**32), (1, 1.0), (3, b"short"), (4, "\ud800"), (5, "01"), (6, 1)],
)
def test_a_wrong_value_is_named(place, value):
    with pytest.raises(Invalid, match=f"arguments_wrong: `{'abcdefgh'[place]}`"):
        parse_abi(EVERY).method("all").encode((*VALUES[:place], value, *VALUES[place + 1 :]))


@pytest.mark.parametrize(
    "line",
    ["a(x)", "a(x: float)", "a(x: u64, x: u64)", "a() ->", "event A() -> u64", "ok()", "é()"],
)
def test_a_wrong_line_is_named(line):
    with pytest.raises(Invalid, match="abi_malformed: line 3"):
        parse_abi(f"# note\nok()\n{line}")
    assert not read_abi(with_only_custom(COUNTER, "aios.abi", f"ok()\n{line}".encode())).methods


def test_the_token_pays_no_surcharge():
    assert read_program(token_code()).surcharge == 0


def test_a_build_depends_only_on_the_source(tmp_path, monkeypatch):
    folder = tmp_path / "-an odd näme"
    contracts.create_contract(folder)
    for name in ("contract.c", "aios.h", "contract.abi"):
        text = (folder / name).read_text().replace("    ", "\t")
        (folder / name).write_text(text, "utf-8-sig", newline="\r\n")
    monkeypatch.setenv("CCC_OVERRIDE_OPTIONS", "+-O0")
    assert contracts.build_contract(folder) == token_code()


@pytest.mark.parametrize(
    ("file", "line", "told"),
    [
        ("contract.c", "#include <stdio.h>", "compile_failed.*no C library.*stdio.h"),
        ("contract.c", "const char *when = __TIME__;", "compile_failed.*reproducible"),
        ("contract.c", "void gone(void); METHOD(more) { gone(); }", "compile_failed.*gone"),
        ("contract.c", "METHOD(more) {}", "abi_malformed.*code has the method `more`"),
        ("contract.abi", "more()", "abi_malformed.*`more`, but the code does not"),
        (
            "contract.c",
            "void more(Slice key) { ERASE(key); }",
            "compile_failed.*a pointer or Slice",
        ),
        ("contract.c", "void more(Address *key) { ERASE(key); }", "compile_failed.*a pointer or"),
        (
            "contract.c",
            "[[gnu::noinline]] u64 half(u64 n) { return n * 0.5; }"
            "METHOD(more) { u64 n = half(arg_u64()); OUTPUT(n); }",
            "code_forbidden: the function `half` uses `f64",
        ),
    ],
)
def test_a_mistake_in_the_source_is_named(tmp_path, file, line, told):
    contracts.create_contract(tmp_path)
    with (tmp_path / file).open("a") as source:
        source.write(line + "\n")
    with pytest.raises(Invalid, match=f"(?s){told}"):
        contracts.build_contract(tmp_path)


def test_a_module_of_another_compiler_gets_the_abi_beside_it(tmp_path, monkeypatch):
    (tmp_path / "other.wasm").write_bytes(COUNTER)
    assert contracts.read_contract(tmp_path / "other.wasm") == COUNTER
    (tmp_path / "other.abi").write_text("run( ) ->u32  # the count\n")
    assert str(read_abi(contracts.read_contract(tmp_path / "other.wasm"))) == "run() -> u32"
    with pytest.raises(Invalid, match="file_exists"):
        contracts.create_contract(tmp_path)
    monkeypatch.setattr(project, "find_spec", lambda _: None)
    with pytest.raises(Unavailable, match="compiler_missing"):
        project.build_template("token")


WIDE = """#include <stdint.h>
#include "aios.h"
METHOD(run) {
    uint64_t a = arg_u64(), b = arg_u64(), c = arg_u64(), low;
    u128 product = (u128)a * b, divisor = (u128)c * c + 1;
    bool is_over = __builtin_mul_overflow(a, b, &low);
    u128 out[] = {product * a, product / divisor, product % divisor, is_over};
    OUTPUT(out);
}
METHOD(pay) {
    Address token = arg_address();
    PACKED { Address to; u64 count; } transfer = {caller(), SAME(token, token)};
    CALL(token, "transfer", transfer);
}"""


def test_wide_integers_and_events_of_other_contracts(tmp_path):
    contracts.create_contract(tmp_path)
    (tmp_path / "contract.c").write_text(WIDE)
    (tmp_path / "contract.abi").write_text("run(a: u64, b: u64, c: u64)\npay(token: address)")
    rng = random.Random(1)
    with open_contract_chain() as chain:
        wide, token = (
            chain.deploy(contracts.build_contract(tmp_path)),
            chain.deploy(token_code(), 5),
        )
        for _ in range(200):
            a, b, c = (rng.choice((rng.getrandbits(rng.randint(0, 64)), 2**64 - 1)) for _ in "abc")
            expected = (a * b * a % 2**128, *divmod(a * b, c * c + 1), a * b >= 2**64)
            assert wide.view("run", a, b, c) == b"".join(n.to_bytes(16, "little") for n in expected)
        token.call("transfer", wide, 2)
        (event,) = wide.call("pay", token).events
        assert (event.contract, event.values["count"]) == (token.address, 1)


def run_own_tests(*folders):
    options = (
        "--disable-plugin-autoload",
        "-p",
        "p2p_aios.solo.fixtures",
        "--import-mode=importlib",
    )
    done = subprocess.run(
        [sys.executable, "-m", "pytest", "-q", *options, *folders],
        cwd=folders[0].parent,
        env=os.environ | {"PYTEST_ADDOPTS": ""},
        capture_output=True,
        text=True,
    )
    assert (done.returncode, done.stderr) == (0, ""), done.stdout
    return done.stdout


def test_the_contracts_in_c_pass_their_own_tests(tmp_path):
    names = [name for name in project.list_templates() if name != "counter-ts"]
    for name in names:
        contracts.create_contract(tmp_path / name, name)
    assert "17 passed" in run_own_tests(*(tmp_path / name for name in names))


async def test_a_client_that_checks_runs_the_contract_itself(monkeypatch, tmp_path):
    monkeypatch.setattr("p2p_aios.sdk.light.TRUSTING_MS", 2**62)  # the chain's time is years ago
    async with (
        serving() as served,
        keeping_histories(served.backend, tmp_path),
        Client(served.url, checked=GENESIS) as client,
        trio.open_nursery() as nursery,
    ):
        await served.backend.finalize()  # nothing can be proven before the first block
        nursery.start_soon(served.backend.run)
        token = await contracts.deploy_contract(client, ALICE, token_code(), 1000)
        async with token.follow("Transfer") as events:
            sent = await token.call(ALICE, "transfer", BOB, 10)
            assert (await anext(events),) == sent.events
        assert await token.view("balance_of", BOB) == 10
        assert await token.view("balance_of", BOB, height=sent.status.height - 1) == 0
        await await_histories(served.backend)
        assert await token.events(first=sent.status.height) == [*sent.events]
        assert await token.events(first=sent.status.height + 1) == []
        with pytest.raises(Invalid, match="is no policy"):
            await contracts.name_policies(client, [token.address])
        prove = served.backend.prove_state

        async def lie(key, height):
            proof = await prove(key, height)
            is_balance = key == CONTRACT_VALUES.prefix + value_key(token.address, BOB.address)
            return replace(proof, value=None) if is_balance else proof

        monkeypatch.setattr(served.backend, "prove_state", lie)
        with pytest.raises(Invalid) as refusal:
            await token.view("balance_of", BOB)
        assert refusal.value.has(Trait.UNPROVEN)
        nursery.cancel_scope.cancel()
