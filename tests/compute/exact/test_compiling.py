"""Stored machine code is only used if it is whole and belongs to today's sources."""

import numba

from compute.exact.compiling import compiled


def double(x: int) -> int:
    return 2 * x


def is_loaded(sources: bytes = b"") -> bool:
    function = compiled(double, sources)
    assert function(21) == 42
    return bool(function.stats.cache_hits)


def test_code_that_is_stale_damaged_or_not_storable_is_compiled_again(tmp_path, monkeypatch):
    monkeypatch.setattr(numba.config, "CACHE_DIR", str(tmp_path))
    assert [is_loaded(b"old"), is_loaded(b"old"), is_loaded()] == [False, True, False]
    (path,) = tmp_path.rglob("*.nbc")
    code = path.read_bytes()
    for damaged in (b"", code[:500], code[:500] + bytes([code[500] ^ 1]) + code[501:]):
        path.write_bytes(damaged)
        assert [is_loaded(), is_loaded()] == [False, True]
    path.unlink()
    path.mkdir()
    assert [is_loaded(), is_loaded()] == [False, False]
