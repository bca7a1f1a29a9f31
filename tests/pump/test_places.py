"""Addresses, and that no connection is less strict than its address says."""

from typing import Any

import pytest

from p2p_aios.errors import Invalid
from p2p_aios.pump.places import parse_place
from p2p_aios.pump.reading import mysql

ROOT = {"sslrootcert": "ca.pem"}


def test_an_address_has_these_parts() -> None:
    place = parse_place("postgresql://me%40x@db.example.org:99/shop?sslmode=require")
    assert (place.user, place.host, place.port) == ("me@x", "db.example.org", 99)
    assert (place.database, place.options) == ("shop", (("sslmode", "require"),))
    assert parse_place("mariadb://me@/shop?socket=/run/s").host == "/run/s"
    for wrong in ("ftp://x/y", "notes.txt", "postgresql://h:x/d", "mysql://h/d?nothing=1"):
        with pytest.raises(Invalid, match="data_address_wrong"):
            parse_place(wrong)


@pytest.mark.parametrize(
    ("given", "is_checked"),
    [(ROOT, True), ({"sslmode": "verify-ca", **ROOT}, True), ({"sslmode": "require"}, False)],
)
def test_pymysql_checks_the_server(given: dict[str, str], is_checked: bool) -> None:
    """By itself, it would take a root certificate and check nothing."""
    found: dict[str, Any] = mysql._encryption(given)
    assert found.get("ssl_verify_cert", False) == is_checked
    assert found["ssl"]["verify_mode"] == "none" if not is_checked else found["ssl_ca"] == "ca.pem"
