"""A member of an open family inside another one: how deep, a stranger may not decide."""

from dataclasses import dataclass

from p2p_aios.codec import schema
from p2p_aios.codec.tagged import Opaque, Tagged, Vocabulary


class Parcel(Tagged):
    __slots__ = ()


@dataclass(frozen=True, slots=True)
class Box(Parcel, tag=1):
    inside: Parcel


@dataclass(frozen=True, slots=True)
class Label:
    parcel: Parcel


def test_members_inside_a_member_stay_opaque_however_deep() -> None:
    data = b""
    for _ in range(5000):
        data = schema.encode(Box(Opaque(1, data)))  # type: ignore[arg-type]
    raw = schema.encode(Label(Opaque(1, data)))  # type: ignore[arg-type]
    label = schema.decode(Label, raw, vocabulary=Vocabulary((Box,)))
    assert type(label.parcel) is Box
    assert type(label.parcel.inside) is Opaque
    assert schema.encode(label) == raw
