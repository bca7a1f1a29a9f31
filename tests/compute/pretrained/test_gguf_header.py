"""The reader of GGUF headers, against the `gguf` package and against damaged files."""

import random
import struct
import tracemalloc
from contextlib import suppress
from pathlib import Path

import gguf
import numpy as np
import pytest
from gguf import GGMLQuantizationType, GGUFValueType

from compute.exact.quantized.blocks import BLOCK_TYPES
from compute.pretrained.gguf import header as header_module
from compute.pretrained.gguf.architecture import match_tensors, read_architecture
from compute.pretrained.gguf.header import check_types, parse_header, read_header
from p2p_aios.errors import Invalid
from tests.compute.pretrained.gguf_models import finish, write_gguf

KINDS = [*BLOCK_TYPES, "F32", "F16", "BF16"]
VALUES = [kind for kind in GGUFValueType if kind is not GGUFValueType.ARRAY]


def parse(content, file_bytes=None):
    return parse_header(Path("a.gguf"), file_bytes or len(content), lambda size: content[:size])


def draw_value(draw, kind):
    if kind is GGUFValueType.STRING:
        return "".join(draw.choices("a \0\n▁é🙂", k=draw.choice([0, 1, 9, 300])))
    dtype = np.dtype(gguf.GGUFReader.gguf_scalar_to_np[kind])
    return np.frombuffer(draw.randbytes(dtype.itemsize), dtype).item()


def add_random_tensor(writer, draw, name, kind):
    rows = draw.choices([1, 2, 3], k=draw.randrange(4))
    shape = *rows, draw.randint(1, 3) * gguf.GGML_QUANT_SIZES[kind][1]
    content = np.frombuffer(draw.randbytes(int(np.prod(shape))), np.uint8)
    writer.add_tensor(name, content.reshape(shape), raw_dtype=kind)


@pytest.mark.parametrize("seed", range(40))
def test_a_random_file_is_read_as_the_package_reads_it(tmp_path, monkeypatch, seed):
    draw, path = random.Random(seed), tmp_path / "a.gguf"
    monkeypatch.setattr(header_module, "FIRST_BYTES", draw.randint(24, 200))
    writer = gguf.GGUFWriter(path, "llama")
    if seed % 2:
        writer.add_custom_alignment(1 << draw.randrange(10))
    for kind in draw.sample(VALUES, len(VALUES)):
        writer.add_key_value(f"one.{kind.name}", draw_value(draw, kind), kind)
        values = [draw_value(draw, kind) for _ in range(draw.randint(1, 30))]
        writer.add_key_value(f"many.{kind.name}", values, GGUFValueType.ARRAY, kind)
    for name in draw.sample(KINDS, draw.randint(0, len(KINDS))):
        add_random_tensor(writer, draw, name, GGMLQuantizationType[name])
    finish(writer)
    ours, theirs = read_header(path), gguf.GGUFReader(path)
    fields = {key: one.contents() for key, one in theirs.fields.items() if "GGUF." not in key}
    np.testing.assert_equal(ours.metadata, fields)
    assert list(ours.tensors) == [tensor.name for tensor in theirs.tensors]
    for tensor in theirs.tensors:
        own = ours.tensors[tensor.name]
        assert (own.shape, own.read().tobytes()) == ((*tensor.shape[::-1],), tensor.data.tobytes())


@pytest.mark.parametrize("kind", [kind for kind in GGMLQuantizationType if kind.name not in KINDS])
def test_every_other_type_is_refused_by_its_name(tmp_path, kind):
    writer = gguf.GGUFWriter(tmp_path / "a.gguf", "llama")
    add_random_tensor(writer, random.Random(0), "a", kind)
    finish(writer)
    with pytest.raises(Invalid, match=f"pretrained_unsupported.*of the type {kind.name};"):
        check_types([read_header(tmp_path / "a.gguf")])


def text(value):
    return struct.pack("<Q", len(value)) + value


def forged(keys=(), tensors=()):
    return b"GGUF" + struct.pack("<IQQ", 3, len(tensors), len(keys)) + b"".join([*keys, *tensors])


def entry(*shape, kind=0, offset=0):
    return text(b"t") + struct.pack(f"<I{len(shape)}QIQ", len(shape), *shape, kind, offset)


LIES = {
    "is no GGUF file: it looks like a web page": b"\n<html>",
    "does not begin with the letters GGUF": bytes(8),
    "git lfs pull": b"version https://git-lfs",
    "big-endian": b"GGUF\0\0\0\3",
    "version 1 of GGUF": b"GGUF\1\0\0\0",
    "claims 1,000,000 tensors": b"GGUF" + struct.pack("<IQ", 3, 10**6),
    "claims 1,000,000 keys": b"GGUF" + struct.pack("<IQQ", 3, 0, 10**6),
    "goes beyond its end": forged([b"\xff" * 8]),
    "claims a header of more": forged([text(b"k") + struct.pack("<IIQ", 9, 6, 10**8)]),
    "claims a header": forged([text(b"k") + struct.pack("<IIQQ", 9, 8, 1, 10**8)]),
    "claims 5,000,000 strings": forged([text(b"k") + struct.pack("<IIQ", 9, 8, 5 * 10**6)]),
    "an array of arrays": forged([text(b"k") + struct.pack("<II", 9, 9)]),
    r"unknown type 13 as its \\x1b": forged([text(b"\x1b\xff") + struct.pack("<I", 13)]),
    "the key k twice": forged([text(b"k") + bytes(5)] * 2),
    "power of 2": forged([text(b"general.alignment") + struct.pack("<II", 4, 0)]),
    "the tensor t twice": forged(tensors=[entry(8)] * 2),
    "5 dimensions": forged(tensors=[entry(1, 1, 1, 1, 1)]),
    "unfit for F32": forged(tensors=[entry(0, 2**63)]),
    "unfit for Q4_K": forged(tensors=[entry(32, 8, kind=12)]),
    "type number 999": forged(tensors=[entry(8, kind=999)]),
    "does not follow": forged(tensors=[entry(8, offset=2**64 - 32)]),
    "is cut: it has": forged(tensors=[entry(2**32, 2**32)]),
    "is too long": forged(tensors=[entry(8)]),
}


@pytest.mark.parametrize("said", LIES)
def test_a_lie_in_a_large_file_is_named_before_anything_is_allocated(said):
    def read(size):
        return LIES[said].ljust(size, b"\0")

    tracemalloc.start()
    try:
        with pytest.raises(Invalid, match=said):
            check_types([parse_header(Path("a.gguf"), 10**9, read)])
        assert tracemalloc.get_traced_memory()[1] < 10**6
    finally:
        tracemalloc.stop()


def test_a_file_that_is_cut_anywhere_is_refused(tmp_path):
    content = write_gguf(tmp_path / "a.gguf").read_bytes()
    header = parse(content)
    end = max(tensor.offset + tensor.size for tensor in header.tensors.values())
    for length in [*range(4, header.size + 64, 11), end - 1]:
        with pytest.raises(Invalid, match=r"pretrained_malformed.*is cut"):
            parse(content[:length])
    with pytest.raises(Invalid, match="was cut while it was read"):
        parse(content[:1000], len(content))


def test_a_damaged_header_is_refused_or_has_the_same_tensors(tmp_path):
    def read(content):
        check_types([header := parse(bytes(content))])
        return match_tensors(read_architecture(header.metadata, header.tensors), header.tensors)

    content, draw = write_gguf(tmp_path / "a.gguf").read_bytes(), random.Random(0)
    whole, passed = read(content), 0
    for place in draw.sample(range(parse(content).size), 1000):
        damaged = bytearray(content)
        damaged[place] ^= 1 << draw.randrange(8)
        with suppress(Invalid):
            assert read(damaged) == whole
            passed += 1
    assert 0 < passed < 500
