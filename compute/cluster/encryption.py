"""TLS for a Ray cluster whose head is not on loopback. Imports no Ray.

The key of the cluster's certificate authority is derived from its token. So the token is all that a
machine needs: it certifies its own addresses, and trusts exactly the other holders of the token.

With `RAY_USE_TLS`, both ends of each gRPC connection of Ray show a certificate. Ray's agents for
runtime environments and the dashboard still speak HTTP, but only their own machine calls them.
"""

import os
import socket
import tempfile
from collections.abc import Iterable, Mapping, MutableMapping
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

from p2p_aios.codec.hosts import parse_host
from p2p_aios.codec.url import is_loopback
from p2p_aios.system.addresses import list_addresses, resolve_host

CREDENTIALS_FILE: Final = "aios-ray.pem"
"""In the private folder of a raylet."""
TOKEN_BYTES_MIN: Final = 32
"""Whoever reaches a port sees a certificate, and could try short tokens against it."""
FILE_VARIABLES: Final = ("RAY_TLS_CA_CERT", "RAY_TLS_SERVER_KEY", "RAY_TLS_SERVER_CERT")
_DESCRIPTORS: Final = "/proc/self/fd/"
_VALIDITY: Final = (datetime(2000, 1, 1, tzinfo=UTC), datetime(9999, 1, 1, tzinfo=UTC))
"""A certificate is worth as much as the token, which does not expire either."""


def is_encrypted(head: str) -> bool:
    """Whether a head that AIOS has started at host:port speaks TLS."""
    return not is_loopback(head.rpartition(":")[0])


def has_user_tls(variables: Mapping[str, str]) -> bool:
    """Whether the user has given Ray certificates, which then take the place of ours."""
    file = variables.get("RAY_TLS_CA_CERT", "")
    is_ours = file.startswith(_DESCRIPTORS) or Path(file).name == CREDENTIALS_FILE
    return variables.get("RAY_USE_TLS", "").lower() in ("1", "true") and not is_ours


def tls_variables(file: Path) -> dict[str, str]:
    """What makes Ray use a file with the result of `make_credentials`."""
    return {"RAY_USE_TLS": "1"} | dict.fromkeys(FILE_VARIABLES, str(file))


def forget_credentials(variables: MutableMapping[str, str]) -> None:
    """Remove inherited `tls_variables`, which may be those of another cluster."""
    if not has_user_tls(variables):
        for name in tls_variables(Path()):
            variables.pop(name, None)


def secure_driver(token: bytes, *hosts: str | None) -> None:
    """Let the Ray of this process speak TLS. Call it before Ray is imported.

    The file has no name, and so ends with the process. hosts: as for `make_credentials`.
    """
    if has_user_tls(os.environ):
        return
    with tempfile.TemporaryFile() as file:
        file.write(make_credentials(token, filter(None, hosts)))
        lasting = os.dup(file.fileno())
    os.environ.update(tls_variables(Path(f"{_DESCRIPTORS}{lasting}")))


def locate_head(address: str) -> str:
    """Replace a name in host:port by its IPv4 address: the head cannot certify all its names."""
    if has_user_tls(os.environ):
        return address
    host, _, port = address.rpartition(":")
    return f"{resolve_host(host, socket.AF_INET)}:{port}"


def make_credentials(token: bytes, hosts: Iterable[str] = ()) -> bytes:
    """A new key, its certificate, and that of the cluster's authority, in PEM.

    hosts: names by which Ray may know this machine, besides its own name and its addresses.
    """
    # Imported here: a cluster on loopback needs none of it.
    from cryptography import x509
    from cryptography.hazmat.primitives import hashes, serialization
    from cryptography.hazmat.primitives.asymmetric import ec
    from cryptography.hazmat.primitives.kdf.hkdf import HKDF

    # 248 bits are always below the order of the curve.
    seed = HKDF(hashes.SHA256(), 31, None, b"AIOS Ray authority").derive(token)
    authority_key = ec.derive_private_key(1 + int.from_bytes(seed), ec.SECP256R1())
    machine_key = ec.generate_private_key(ec.SECP256R1())
    issuer = x509.Name.from_rfc4514_string("CN=AIOS Ray authority")
    subject = x509.Name.from_rfc4514_string("CN=AIOS Ray machine")
    given = list(hosts)
    resolved = (resolve_host(host, socket.AF_INET) for host in given)
    names = {*given, *resolved, *list_addresses(), socket.gethostname(), "localhost"}
    alternatives = [
        x509.DNSName(name) if (address := parse_host(name)) is None else x509.IPAddress(address)
        for name in sorted(filter(str.isascii, names))
    ]
    machine = x509.CertificateBuilder(
        issuer, subject, machine_key.public_key(), x509.random_serial_number(), *_VALIDITY
    ).add_extension(x509.SubjectAlternativeName(alternatives), critical=False)
    authority = x509.CertificateBuilder(
        issuer, issuer, authority_key.public_key(), 1, *_VALIDITY
    ).add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
    pem = serialization.Encoding.PEM
    secret = machine_key.private_bytes(
        pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    signed = (draft.sign(authority_key, hashes.SHA256()) for draft in (machine, authority))
    return secret + b"".join(certificate.public_bytes(pem) for certificate in signed)
