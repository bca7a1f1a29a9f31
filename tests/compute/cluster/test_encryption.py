"""A Ray cluster beyond loopback speaks TLS, with certificates that follow from its token."""

import json
import subprocess
from ipaddress import ip_address
from tempfile import TemporaryDirectory

import pytest
from cryptography import x509
from cryptography.exceptions import InvalidSignature

from compute.cluster import head
from compute.cluster.encryption import CREDENTIALS_FILE, make_credentials, tls_variables
from compute.cluster.environment import set_environment
from p2p_aios.errors import Invalid
from p2p_aios.system.children import PYTHON
from testnet.lab.qa.isolation import UNSHARE, trial_environment
from tests.compute.cluster.two_machines import ROWS
from tests.live.test_qa_hosts import own_network_stays as own_network_stays
from tests.sources import ROOT


def certificates(token, *hosts):
    return x509.load_pem_x509_certificates(make_credentials(token, hosts))


def test_only_holders_of_the_same_token_trust_each_other():
    machine, _ = certificates(b"one", "192.0.2.7")
    machine.verify_directly_issued_by(certificates(b"one")[1])
    with pytest.raises(InvalidSignature):
        machine.verify_directly_issued_by(certificates(b"another")[1])
    names = machine.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert ip_address("192.0.2.7") in names.get_values_for_type(x509.IPAddress)


@pytest.mark.parametrize(("name", "stays"), [(CREDENTIALS_FILE, False), ("own.pem", True)])
def test_only_the_users_own_certificates_are_inherited(tmp_path, name, stays):
    set_environment(variables := tls_variables(tmp_path / name), None)
    assert ("RAY_USE_TLS" in variables) == stays


async def test_an_open_head_refuses_a_short_token(tmp_path, monkeypatch):
    monkeypatch.setattr(head, "check_own_address", lambda _: None)
    monkeypatch.setattr(head, "supervise_raylet", None)
    (token := tmp_path / "token").write_text("sesame")
    token.chmod(0o600)
    config = head.HeadConfig("192.0.2.7:6379", token, tmp_path / "ray", tmp_path / "log")
    with pytest.raises(Invalid, match=r"ray_token_malformed.*guessed"):
        await head.serve_head(config, print)


@pytest.mark.slow
@pytest.mark.large
def test_neither_token_nor_rows_can_be_read_between_two_machines(tmp_path):
    with TemporaryDirectory(dir="/tmp") as ray:  # Its sockets need a short path.
        printed = subprocess.check_output(
            (*UNSHARE, *PYTHON, ROOT / "tests/compute/cluster/two_machines.py"),
            cwd=tmp_path,
            env=trial_environment() | {"HOME": str(tmp_path), "TMPDIR": ray},
        )
    seen, size = json.loads(printed), len(ROWS) * 50_000
    assert seen["printed"] == [2, size, size, size, 2, size]
    assert "ray_token_refused" in seen["other token"]
    assert "ray_unprotected" in seen["plain head"]
    assert seen["bytes"] > 100_000, "the router has seen the cluster's traffic"
    assert seen["readable"] == [False, False]
