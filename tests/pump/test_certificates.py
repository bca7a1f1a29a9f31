"""No connection to MySQL is less strict than its address says."""

import socket
import tempfile
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from p2p_aios.errors import Invalid
from p2p_aios.pump.addresses import parse_place
from p2p_aios.pump.reading.mysql import ask_mysql, connect_mysql
from tests.pump.conftest import serve
from tests.pump.datasets import PASSWORD
from tests.pump.mariadb import serve_mariadb

pytestmark = pytest.mark.slow


def write_certificate(path, name):
    """A key and a certificate that it has signed itself, in one file."""
    key, now = ec.generate_private_key(ec.SECP256R1()), datetime.now(UTC)
    subject = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, name)])
    day = timedelta(days=1)
    certificate = (
        x509.CertificateBuilder(subject, subject, key.public_key(), 1, now - day, now + day)
        .add_extension(x509.SubjectAlternativeName([x509.DNSName(name)]), critical=False)
        .sign(key, hashes.SHA256())
    )
    pem, plain = serialization.Encoding.PEM, serialization.NoEncryption()
    private = key.private_bytes(pem, serialization.PrivateFormat.PKCS8, plain)
    path.write_bytes(certificate.public_bytes(pem) + private)
    path.chmod(0o644)


@pytest.fixture(scope="module")
def certified():
    """The port of a MariaDB whose certificate is for `localhost`, and the folder of `own.pem`."""
    with tempfile.TemporaryDirectory() as name, socket.socket() as reserved:
        folder = Path(name)
        folder.chmod(0o755)
        write_certificate(folder / "own.pem", "localhost")
        write_certificate(folder / "other.pem", "other.invalid")
        # While this is bound, nobody else is given the port. The server may still listen on it.
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reserved.bind(("127.0.0.1", 0))
        port = reserved.getsockname()[1]
        options = (
            *("--skip-networking=0", "--bind-address=127.0.0.1", f"--port={port}"),
            *(f"--ssl-cert={folder / 'own.pem'}", f"--ssl-key={folder / 'own.pem'}"),
        )
        for _ in serve(lambda password: serve_mariadb(password, *options)):
            yield port, folder


def is_encrypted(address):
    with connect_mysql(replace(parse_place(address), secret=PASSWORD)) as connection:
        return bool(ask_mysql(connection, "SHOW STATUS LIKE 'Ssl_cipher'")[0][1])


def test_the_name_and_the_issuer_are_checked(certified, monkeypatch):
    port, folder = certified
    named, unnamed = (f"mysql://root@{host}:{port}/?" for host in ("localhost", "127.0.0.1"))
    own, other = (f"sslrootcert={folder / name}.pem" for name in ("own", "other"))
    for options in ("sslmode=verify-full", "sslmode=verify-ca", f"sslmode=require&{other}", other):
        with pytest.raises(Invalid, match=r"database_refused.*certificate.*self.signed"):
            is_encrypted(named + options)
    assert is_encrypted(named + own)
    assert is_encrypted(f"{unnamed}sslmode=verify-ca&{own}")
    assert is_encrypted(f"{unnamed}sslmode=require")
    monkeypatch.setenv("SSL_CERT_FILE", str(folder / "own.pem"))
    assert is_encrypted(f"{named}sslmode=verify-full")
    for options in ("sslmode=verify-full", f"sslmode=verify-full&{own}", own):
        with pytest.raises(Invalid, match=r"database_refused.*not valid for '127.0.0.1'"):
            is_encrypted(unnamed + options)


def test_what_cannot_be_checked_is_refused(mariadb):
    with pytest.raises(Invalid, match="cannot be encrypted"):
        is_encrypted(f"{mariadb}&sslmode=verify-full")
    with pytest.raises(Invalid, match=r"data_address_wrong.*nosuch.pem"):
        is_encrypted(f"{mariadb}&sslrootcert=nosuch.pem")
