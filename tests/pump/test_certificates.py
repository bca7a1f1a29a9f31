"""No connection is less strict than its address says, and one to another machine is verified."""

import os
import shutil
import socket
import tempfile
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from secrets import token_hex

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from p2p_aios.cli.pump.options import open_place
from p2p_aios.errors import Invalid
from p2p_aios.pump.addresses import is_local, parse_place
from p2p_aios.pump.outlet import OutletOrder, write_out
from p2p_aios.pump.reading.mysql import ask_mysql, connect_mysql
from testnet.lab.bench.data.databases import serve_postgres
from tests.pump.conftest import serve
from tests.pump.datasets import PASSWORD, pump, rows_of, silent
from tests.pump.mariadb import serve_mariadb
from tests.pump.targets import dataset_of

pytestmark = pytest.mark.slow
URLS = {
    "mysql": "mysql://root@localhost:{}/mysql?",
    "postgresql": "postgresql://aios@localhost:{}/postgres?",
}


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


def serve_on_loopback(scheme, has_tls):
    """The port of a server whose certificate is for `localhost`, and the folder of `own.pem`."""
    with tempfile.TemporaryDirectory() as name, socket.socket() as reserved:
        folder = Path(name)
        folder.chmod(0o755)
        write_certificate(folder / "own.pem", "localhost")
        write_certificate(folder / "other.pem", "other.invalid")
        # While this is bound, nobody else is given the port. The server may still listen on it.
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reserved.bind(("127.0.0.1", 0))
        port = reserved.getsockname()[1]
        key = shutil.copy(folder / "own.pem", folder / "key.pem")
        key.chmod(0o600)
        if os.geteuid() == 0:
            shutil.chown(key, "nobody")
        if scheme == "mysql":
            server, tls = serve_mariadb, (f"--ssl-cert={key}", f"--ssl-key={key}")
            options = "--skip-networking=0", "--bind-address=127.0.0.1", f"--port={port}"
        else:
            server, tls = serve_postgres, ("ssl=on", f"ssl_cert_file={key}", f"ssl_key_file={key}")
            options = "listen_addresses=127.0.0.1", f"port={port}"
        for _ in serve(lambda password: server(password, *options, *(tls if has_tls else ()))):
            yield port, folder


@pytest.fixture(scope="module")
def certified():
    yield from serve_on_loopback("mysql", has_tls=True)


@pytest.fixture(scope="module")
def certified_postgres():
    yield from serve_on_loopback("postgresql", has_tls=True)


@pytest.fixture(params=URLS)
def unencrypted(request):
    for port, _ in serve_on_loopback(request.param, has_tls=False):
        yield URLS[request.param].format(port)


@pytest.fixture
def elsewhere(monkeypatch, tmp_path):
    """Let the servers on the loopback count as those of another machine."""
    monkeypatch.setattr("p2p_aios.pump.addresses.is_loopback", lambda _: False)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("AIOS_DATABASE_PASSWORD", PASSWORD)
    for name in "PGSSLMODE", "PGSSLROOTCERT", "PGHOST", "PGHOSTADDR", "PGSERVICE":
        monkeypatch.delenv(name, raising=False)


def reads(address, folder):
    """Whether the pump's reading connection is encrypted."""
    query = "SELECT ssl FROM pg_stat_ssl WHERE pid = pg_backend_pid()"
    if address.startswith("mysql"):
        query = """SELECT variable_value <> '' AS is_safe FROM information_schema.session_status
            WHERE variable_name = 'ssl_cipher'"""
    dataset = pump(address, folder := folder / token_hex(4), query=query)
    return bool(rows_of(folder, dataset)[0][0])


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


@pytest.mark.parametrize("scheme", URLS)
def test_another_machine_needs_a_valid_certificate(scheme, request, tmp_path, monkeypatch):
    port, folder = request.getfixturevalue(
        "certified" if scheme == "mysql" else "certified_postgres"
    )
    request.getfixturevalue("elsewhere")
    address = URLS[scheme].format(port)
    with pytest.raises(Invalid, match=r"database_refused.*certificate.*sslrootcert=FILE"):
        reads(address, tmp_path)
    assert reads(f"{address}sslmode=require", tmp_path)
    assert reads(f"{address}sslrootcert={folder / 'own.pem'}", tmp_path)
    monkeypatch.setenv("SSL_CERT_FILE", str(folder / "own.pem"))
    assert reads(address, tmp_path)
    with pytest.raises(Invalid, match=r"database_refused.*certificate.*127.0.0.1"):
        reads(address.replace("localhost", "127.0.0.1"), tmp_path)


def test_only_this_machine_may_do_without_encryption(unencrypted, request, tmp_path, monkeypatch):
    monkeypatch.setenv("AIOS_DATABASE_PASSWORD", PASSWORD)
    assert not reads(unencrypted, tmp_path)
    request.getfixturevalue("elsewhere")
    with pytest.raises(Invalid, match=r"database_refused.*sslmode=disable"):
        reads(unencrypted, tmp_path)
    with pytest.raises(Invalid, match=r"database_refused.*sslmode=disable"):
        write_out(
            dataset_of(tmp_path, x=[1]), open_place(unencrypted, None, False), OutletOrder(), silent
        )
    assert not reads(f"{unencrypted}sslmode=disable", tmp_path)


@pytest.mark.usefixtures("elsewhere")
def test_the_settings_of_libpq_count(certified_postgres, tmp_path, monkeypatch):
    port, folder = certified_postgres
    address = f"postgresql://aios@:{port}/postgres"
    (services := tmp_path / "services").write_text("[shop]\nhost=localhost\n")
    monkeypatch.setenv("PGSERVICEFILE", str(services))
    for name, value in ("PGHOST", "localhost"), ("PGHOSTADDR", "127.0.0.1"), ("PGSERVICE", "shop"):
        with monkeypatch.context() as patch:
            patch.setenv(name, value)
            with pytest.raises(Invalid, match=r"database_refused.*certificate"):
                reads(address, tmp_path)
    monkeypatch.setenv("PGHOST", "localhost")
    with monkeypatch.context() as patch:
        patch.setenv("PGSSLMODE", "prefer")
        assert reads(address, tmp_path)
    (tmp_path / ".postgresql").mkdir()
    shutil.copy(folder / "own.pem", tmp_path / ".postgresql" / "root.crt")
    assert reads(address, tmp_path)


def test_only_sockets_and_the_loopback_are_local():
    assert all(map(is_local, ["", "/run/postgresql", "localhost", "127.0.0.1", "::1,localhost"]))
    assert not any(map(is_local, ["db", "10.0.0.5", "localhost.example.org", "localhost,db"]))


def test_what_cannot_be_checked_is_refused(mariadb):
    with pytest.raises(Invalid, match="cannot be encrypted"):
        is_encrypted(f"{mariadb}&sslmode=verify-full")
    with pytest.raises(Invalid, match=r"data_address_wrong.*nosuch.pem"):
        is_encrypted(f"{mariadb}&sslrootcert=nosuch.pem")
