"""The worked example of a signed job follows from the words of its page, and a node can read it."""

import re
from base64 import b32encode
from hashlib import sha256
from pathlib import Path

import cbor2
import ecdsa

PAGE = Path(__file__).parents[2] / "docs/reference/jobs.md"
SECRET, CHAIN, MODEL, BATCH = (bytes([byte]) * 32 for byte in (1, 2, 3, 4))
GENERATOR = (0x3B6A57B2, 0x26508E6D, 0x1EA119FA, 0x3D4233DD, 0x2A1462B3)


def read_example():
    block = re.search(r"```text\n(.*?)```", PAGE.read_text(), re.S)[1]
    return dict(line.split() for line in re.sub(r"\n +", "", block).splitlines())


def fives(number, count):
    return [number >> 5 * place & 31 for place in reversed(range(count))]


def bech32m(prefix, groups):
    """BIP 350."""
    check = 1
    for value in [*(c >> 5 for c in prefix), 0, *(c & 31 for c in prefix), *groups, *[0] * 6]:
        top, check = check >> 25, (check & 0x1FFFFFF) << 5 ^ value
        for bit, term in enumerate(GENERATOR):
            check ^= term if top >> bit & 1 else 0
    digits = groups + fives(check ^ 0x2BC830A3, 6)
    return f"{prefix.decode()}1" + "".join("qpzry9x8gf2tvdw0s3jn54khce6mua7l"[d] for d in digits)


def test_the_words_give_the_example_without_code_of_aios():
    key = ecdsa.SigningKey.from_string(SECRET, ecdsa.SECP256k1)
    public = key.verifying_key.to_string("compressed")
    rows = cbor2.dumps([b'{"text":"a text"}'])
    cid = bytes.fromhex("01 55 12 20") + sha256(rows).digest()
    arguments = cbor2.dumps([[1, ["", MODEL, 1000], None, [1, 256, True]], 1, BATCH, 1, []])
    action = [18, cbor2.dumps([5, [cid], arguments, 10_000_000, 150, 0])]
    body = [CHAIN, public, 0, 5_000_000, 200, action, 0]
    id = sha256(b"aios/transaction/v1" + CHAIN + cbor2.dumps(body)).digest()
    signature = key.sign_digest_deterministic(id, sha256, ecdsa.util.sigencode_string_canonize)
    assert read_example() == {
        "public_key": public.hex(),
        "address": bech32m(b"aios", fives(int.from_bytes(sha256(public).digest()[-20:]), 32)),
        "rows": rows.hex(),
        "cid": "b" + b32encode(cid).decode().lower().rstrip("="),
        "arguments": arguments.hex(),
        "id": id.hex(),
        "raw": cbor2.dumps([body, signature]).hex(),
    }


def test_aios_reads_the_example():
    from p2p_aios.crypto.keys import format_address
    from p2p_aios.ledger.chapters import RULEBOOK
    from p2p_aios.ledger.compute.parts import part_of
    from p2p_aios.types.transaction import check_transaction

    example = read_example()
    signed = check_transaction(bytes.fromhex(example["raw"]), CHAIN, RULEBOOK.vocabulary)
    assert (signed.id.hex(), format_address(signed.sender)) == (example["id"], example["address"])
    assert part_of(signed.body.action).spec.base.id == MODEL
