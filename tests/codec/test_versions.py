"""Released encodings grow, and what uses no addition keeps its bytes and its JSON."""

from dataclasses import dataclass, make_dataclass
from enum import IntEnum
from typing import Annotated

import pytest
from hypothesis import given
from hypothesis import strategies as st

from p2p_aios.codec import cbor, schema
from p2p_aios.codec.finding import finder
from p2p_aios.codec.limits import Range, Size, Variants, Widened
from p2p_aios.codec.tagged import Opaque, Tagged, Vocabulary
from p2p_aios.codec.trusted import passage
from p2p_aios.codec.versions import Since, members_since, record_fields, version_of
from p2p_aios.errors import Invalid
from p2p_aios.units import Address, Amount


class Letter(Tagged):
    __slots__ = ()


@members_since(3, "GOLD")
@members_since(2, "BLUE")
class Colour(IntEnum):
    RED = 1
    BLUE = 2
    GOLD = 3


@dataclass(frozen=True, slots=True)
class Stamp:
    price: Amount


@dataclass(frozen=True, slots=True)
class Released(Letter, tag=1):
    """`Grown`, as an older program has it."""

    pages: int
    colours: Annotated[tuple[Colour, ...], Size(0, 4)]


@dataclass(frozen=True, slots=True)
class Grown(Letter, tag=1):
    pages: int
    colours: Annotated[tuple[Colour, ...], Size(0, 4)]
    stamp: Annotated[Stamp | None, Since(2)] = None
    postage: Annotated[Amount, Since(2)] = 5
    copy_to: Annotated[Address, Since(3)] = bytes(20)


@dataclass(frozen=True, slots=True)
class Postcard(Letter, tag=2, since=2):
    pass


@dataclass(frozen=True, slots=True)
class Box:
    letter: Letter
    weight: Annotated[int, Since(2)] = 0


KNOWN = Vocabulary((Grown, Postcard))
OTHER = Address(b"\x01" * 20)
letters = st.builds(
    Grown,
    st.integers(0, 9),
    st.lists(st.sampled_from(Colour), max_size=4).map(tuple),
    st.none() | st.builds(Stamp, st.integers(0, 9)),
    st.integers(4, 6),
    st.sampled_from([bytes(20), OTHER]),
)


def test_a_value_without_additions_keeps_its_bytes_and_its_json() -> None:
    old, new = Released(3, (Colour.RED,)), Grown(3, (Colour.RED,))
    assert schema.encode(new) == schema.encode(old)
    assert schema.decode(Grown, schema.encode(old)) == new
    assert schema.to_json(new, version=1) == schema.to_json(old)
    assert schema.from_json(Grown, schema.to_json(old)) == new


@given(letters)
def test_every_form_gives_the_value_back(letter: Grown) -> None:
    data = schema.encode(letter)
    to_plain, from_plain = passage(Grown)
    assert cbor.encode(to_plain(letter)) == data
    assert from_plain(cbor.decode(data)) == schema.decode(Grown, data) == letter
    assert schema.from_json(Grown, schema.to_json(letter, version=version_of(letter))) == letter
    assert schema.from_json(Box, schema.to_json(Box(letter)), KNOWN) == Box(letter)
    named = [OTHER] if letter.copy_to == OTHER else []
    assert list(finder(Grown, Address)(cbor.decode(data))) == named


@pytest.mark.parametrize(
    ("plain", "code"),
    [
        ([3, [], None], "cbor_not_canonical"),
        ([3, [], [1], 5], "cbor_not_canonical"),
        ([3], "schema_mismatch"),
        ([3, [], None, 5, OTHER, 0], "schema_mismatch"),
        ([3, [], None, 5, b"short"], "schema_mismatch"),
    ],
)
def test_a_value_still_has_one_encoding(plain: list, code: str) -> None:
    with pytest.raises(Invalid, match=code):
        schema.decode(Grown, cbor.encode(plain))
    with pytest.raises(Invalid, match=code):
        schema.decode(Box, cbor.encode([[1, cbor.encode(plain)]]), vocabulary=KNOWN)


@pytest.mark.parametrize(
    ("value", "version"),
    [
        (Grown(1, ()), 1),
        (Grown(1, (Colour.RED, Colour.BLUE)), 2),
        (Grown(1, (Colour.GOLD,), Stamp(1)), 3),
        (Grown(1, (), postage=0), 2),
        (Grown(1, (), copy_to=OTHER), 3),
        (Postcard(), 2),
        (Box(Grown(1, ())), 1),
        (Box(Postcard()), 2),
        (Box(Opaque(9, b"")), 1),
    ],
)
def test_a_value_needs_the_version_of_its_newest_part(value: object, version: int) -> None:
    assert version_of(value) == version


def test_a_higher_limit_needs_its_version() -> None:
    count = Annotated[int, Range(0, 99), Widened(4, 9)]
    colours = Annotated[tuple[Colour, ...], Size(0, 9), Widened(5, 2)]
    shelf = make_dataclass("Shelf", [("count", count), ("colours", colours)], frozen=True)
    red, full = (Colour.RED,), shelf(10, (Colour.RED,) * 3)
    values = shelf(9, red * 2), shelf(9, (Colour.BLUE,)), shelf(10, red), full
    assert list(map(version_of, values)) == [1, 2, 4, 5]


def test_an_older_program_passes_over_a_value_with_a_later_tag() -> None:
    @dataclass(frozen=True, slots=True)
    class Retagged(Letter, tag=1, later_tag=7):
        pages: int
        colours: Annotated[tuple[Colour, ...], Size(0, 4)]
        postage: Annotated[int, Since(2)] = 5

    older, newer = Vocabulary((Released,)), Vocabulary((Retagged,))
    assert newer.members(Letter) == (Retagged,)
    assert schema.encode(Box(Retagged(1, ()))) == schema.encode(Box(Released(1, ())))
    box = Box(Retagged(1, (), 6))
    data, content = schema.encode(box), schema.encode(box.letter)
    assert schema.decode(Box, data, vocabulary=newer) == box
    assert schema.from_json(Box, schema.to_json(box), newer) == box
    assert schema.decode(Box, data, vocabulary=older) == Box(Opaque(7, content))
    for wrong in (Opaque(1, content), Opaque(7, schema.encode(Retagged(1, ())))):
        with pytest.raises(Invalid, match="cbor_not_canonical"):
            schema.decode(Box, schema.encode(Box(wrong)), vocabulary=newer)


def test_an_added_member_of_a_union_needs_its_version() -> None:
    either = Annotated[Stamp | Box, Variants({1: Stamp, 2: Box}, since={2: 4})]
    parcel = make_dataclass("Parcel", [("content", tuple[int, either])], frozen=True)
    assert version_of(parcel((0, Stamp(1)))) == 1
    assert version_of(parcel((0, Box(Postcard())))) == 4


@given(letters | st.just(Postcard()))
def test_the_json_of_its_own_version_holds_the_whole_value(letter: Letter) -> None:
    told = schema.to_json(Box(letter), version=version_of(letter))
    assert ("weight" in told) == (version_of(letter) > 1)
    assert schema.from_json(Box, told, KNOWN) == Box(letter)


def test_only_a_lenient_reader_ignores_unknown_fields() -> None:
    box = Box(Grown(1, (), Stamp(2)))
    told = schema.to_json(box)
    told["letter"]["stamp"]["motif"] = "owl"
    lenient = schema.converter(Box, KNOWN, is_lenient=True)
    assert lenient.from_plain(lenient.from_json(told | {"size": 1})) == box
    with pytest.raises(Invalid, match="Stamp has no field 'motif'"):
        schema.from_json(Box, told, KNOWN)
    with pytest.raises(Invalid, match="Box has no field 'wieght'"):
        schema.from_json(Box, {"letter": {"type": "Postcard"}, "wieght": 1}, KNOWN)


@pytest.mark.parametrize(
    ("fields", "why"),
    [
        ([("added", Annotated[int, Since(2)])], "needs a default"),
        ([("added", Annotated[int, Since(2)], 0), ("old", int, 0)], "must follow"),
    ],
)
def test_a_misplaced_addition_is_refused(fields: list, why: str) -> None:
    with pytest.raises(TypeError, match=why):
        record_fields(make_dataclass("Wrong", fields))
