"""Secret keys meet only constant-time arithmetic, which gives the bytes of release 0.14.0.

That release has written the vectors. Of key files and of shares they have the sha256.
"""

import json
import re
from hashlib import sha256
from pathlib import Path
from random import Random

import coincurve
import ecdsa
import pytest
from cryptography.hazmat.primitives.asymmetric import ec
from ecdsa import der

from compute.privacy.masks import GroupMember
from compute.privacy.seed_shares import split_secret, to_element
from p2p_aios.crypto import pkcs8
from p2p_aios.crypto.ecdh import shared_point
from p2p_aios.crypto.keys import ORDER, KeyPair
from p2p_aios.crypto.keystore import generate_key, load_keystore, save_keystore
from p2p_aios.crypto.publichalf import read_public_half, write_public_half
from p2p_aios.crypto.shamir import PRIME
from p2p_aios.storage.objects.keys import unwrap, wrap

ROOT = Path(__file__).parents[2]
VECTORS = json.loads((ROOT / "tests/vectors/key_arithmetic.json").read_text())
KEY = KeyPair.from_secret(bytes(range(32)))


@pytest.mark.parametrize("vector", VECTORS["keys"], ids=lambda vector: vector["secret"][-4:])
def test_keys_their_files_and_grants_keep_their_bytes(vector, monkeypatch):
    key = KeyPair.from_secret(bytes.fromhex(vector["secret"]))
    assert key.public_key.hex() == vector["public"]
    for grant in vector["grants"]:
        assert unwrap(bytes.fromhex(grant), key) == b"the key of an object"
    monkeypatch.setattr(pkcs8, "PBKDF2_ROUNDS", 1)
    monkeypatch.setattr("secrets.token_bytes", lambda count: bytes(range(count)))
    plain, encrypted = pkcs8.encode_pem(key), pkcs8.encrypt_pem(key, "passphrase")
    assert sha256(plain).hexdigest() == vector["plain"]
    assert sha256(encrypted).hexdigest() == vector["encrypted"]
    assert pkcs8.decode_pem(plain).secret == key.secret
    assert pkcs8.decrypt_pem(encrypted, "passphrase").secret == key.secret


def test_the_shared_point_is_the_product():
    chance, signs = Random(0), set()
    for number in (1, 2, ORDER - 1, *(chance.randrange(1, ORDER) for _ in range(50))):
        own, other = (KeyPair.from_secret(it) for it in (number.to_bytes(32), chance.randbytes(32)))
        point = shared_point(own, other.public_key)
        assert point == coincurve.PublicKey(other.public_key).multiply(own.secret).format()
        signs.add(point[0])
    assert signs == {2, 3}


@pytest.mark.parametrize("form", ["pkcs8", "ssleay"])
@pytest.mark.parametrize("curve", ["named_curve", "explicit"])
def test_plain_files_open_in_all_forms_of_the_package_ecdsa(form, curve):
    signer = ecdsa.SigningKey.from_string(KEY.secret, ecdsa.SECP256k1)
    inside = signer.to_der("compressed", form, curve)
    assert pkcs8.decode_pem(der.topem(inside, pkcs8.PLAIN)).secret == KEY.secret


def test_a_secret_without_its_leading_zeros_opens():
    private = der.encode_sequence(der.encode_integer(1), der.encode_octet_string(KEY.secret[1:]))
    kind = der.encode_sequence(der.encode_oid(1, 2, 840, 10045, 2, 1), ecdsa.SECP256k1.to_der())
    inside = der.encode_sequence(der.encode_integer(0), kind, der.encode_octet_string(private))
    assert pkcs8.decode_pem(der.topem(inside, pkcs8.PLAIN)).secret == KEY.secret


def test_the_shares_of_seeds_keep_their_bytes():
    members = [GroupMember(b"round", bytes([n]) * 20, bytes([n]) * 32) for n in range(64)]
    group = {member.address: member.keys for member in members}
    shares = b"".join(member.share_seeds(group, 43) for member in members[:4])
    assert sha256(shares).hexdigest() == VECTORS["shares"]


def test_limbs_calculate_as_integers_do():
    chance, holders = Random(0), [1, 2, 64, 1 << 16]
    edges = [0, 1, 158, 159, 2**32 - 1, 2**96, PRIME - 1, PRIME, PRIME + 1, 2**128 - 1]
    halves = [*edges, (2**129 - 1) // 159, *(chance.getrandbits(128) for _ in range(10))]
    for number in (high << 128 | low for high in halves for low in halves):
        assert to_element(number.to_bytes(32)) == (number % PRIME).to_bytes(16)
    for _ in range(300):
        numbers = [it % PRIME for it in chance.choices(halves, k=chance.choice([1, 2, 3, 64]))]
        secret, *others = (it.to_bytes(16) for it in numbers)
        sums = [sum(it * holder**n for n, it in enumerate(numbers)) for holder in holders]
        right = [(it % PRIME).to_bytes(16) for it in sums]
        assert split_secret(secret, others[::-1], holders) == right


def test_no_use_of_a_key_reaches_variable_time_code(tmp_path, monkeypatch):
    def refuse(*_arguments, **_options):
        pytest.fail("a secret has met variable-time arithmetic")

    monkeypatch.setattr(coincurve.PublicKey, "multiply", refuse)
    monkeypatch.setattr(coincurve.PublicKey, "add", refuse)
    monkeypatch.setattr(ecdsa.SigningKey, "__init__", refuse)
    monkeypatch.setattr(ec, "derive_private_key", refuse)
    monkeypatch.setattr(pkcs8, "PBKDF2_ROUNDS", 1)
    for name, passphrase in (("plain.pem", None), ("encrypted.pem", "a passphrase")):
        key, path = generate_key(), tmp_path / name
        save_keystore(path, key, passphrase)
        write_public_half(path, key)
        opened = load_keystore(path, passphrase)
        assert (opened.secret, read_public_half(path)) == (key.secret, key.public_key)
        assert opened.sign_digest(bytes(32)) == key.sign_digest(bytes(32))
        assert unwrap(wrap(b"a key", key.public_key), opened) == b"a key"


def test_only_reviewed_modules_calculate_on_the_curve():
    """A module that joins this list must keep secrets from what is not constant-time."""
    imports = re.compile(r"^\s*(?:import|from) (?:coincurve|ecdsa|fastecdsa)\b", re.MULTILINE)
    variable_time = re.compile(
        r"\.(?:multiply|add|combine|combine_keys|tweak_add)\(|pubkey_tweak|SigningKey|ellipticcurve"
        r"|int\.from_bytes\([\w.]*secret"
    )
    packages = (ROOT / name for name in ("p2p_aios", "compute", "testnet"))
    sources = {path: path.read_text() for package in packages for path in package.rglob("*.py")}
    users = {str(path.relative_to(ROOT)): it for path, it in sources.items() if imports.search(it)}
    assert users.keys() == {
        "compute/hub/protocols/a2a.py",
        "p2p_aios/bitcoin/scripts.py",
        *(f"p2p_aios/crypto/{name}.py" for name in ("ecdh", "keys", "pkcs8", "publichalf")),
    }
    assert [name for name, source in users.items() if variable_time.search(source)] == []
