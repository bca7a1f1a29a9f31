"""Addresses of databases and files."""

import pytest

from p2p_aios.errors import Invalid
from p2p_aios.pump.addresses import parse_place


def test_an_address_has_these_parts() -> None:
    place = parse_place("postgresql://me%40x@db.example.org:99/shop?sslmode=require")
    assert (place.user, place.host, place.port) == ("me@x", "db.example.org", 99)
    assert (place.database, place.options) == ("shop", (("sslmode", "require"),))
    assert parse_place("mariadb://me@/shop?socket=/run/s").host == "/run/s"
    for wrong in ("ftp://x/y", "notes.txt", "postgresql://h:x/d", "mysql://h/d?nothing=1"):
        with pytest.raises(Invalid, match="data_address_wrong"):
            parse_place(wrong)
