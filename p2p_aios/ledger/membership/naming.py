"""The names of members. A name is unique among validators, and among all others.

Names use only characters of Unicode 3.2, whose database Python keeps unchanged. Unicode's stability
policy fixes NFKC and case folding for assigned characters. So all versions compare names alike.
"""

import re
from dataclasses import replace
from typing import Final
from unicodedata import normalize, ucd_3_2_0

from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Invalid
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.membership import records
from p2p_aios.ledger.membership.records import MEMBER_NAMES, MEMBERS, MemberRecord, member_record
from p2p_aios.ledger.registry.records import VALIDATORS
from p2p_aios.ledger.state import State
from p2p_aios.types.membership import (
    NAME_BYTES_MAX,
    MemberNamed,
    MemberRole,
    MemberRoles,
    NameMember,
)
from p2p_aios.units import Address, Hash

_INVISIBLE: Final = re.compile("[\u034f\u115f\u1160\u17b4\u17b5\u180b-\u180d\u2800\ufe00-\ufe0f]")
_MISLEADING: Final = re.compile(
    r"aios1|[0-9a-f]{40}|\((validator|site|researcher|auditor|removed)\)$"
)


def fold_name(name: str) -> str:
    """What is compared: the name without case and spaces."""
    return normalize("NFKC", normalize("NFKC", name).casefold()).replace(" ", "")


def check_name(name: str) -> None:
    """Raises Invalid(`member_name_malformed`)."""
    is_plain = all(ucd_3_2_0.category(letter)[0] not in "CZ" for letter in name.replace(" ", ""))
    if not is_plain or _INVISIBLE.search(fold_name(name)):
        why = "have only spaces and visible characters of Unicode 3.2"
    elif not 0 < len(name.encode()) <= NAME_BYTES_MAX or name != name.strip(" "):
        why = f"have 1 to {NAME_BYTES_MAX} bytes, and no space at either end"
    elif _MISLEADING.search(fold_name(name)):
        why = "not look like an address, nor end with a role in brackets"
    else:
        return
    raise Invalid("member_name_malformed", f"the name of a member must {why}")


def name_key(name: str, roles: MemberRoles) -> Hash:
    return sha256(bytes([MemberRole.VALIDATOR in roles]) + fold_name(name).encode())


def holder_of(state: State, name: str, roles: MemberRoles) -> Address | None:
    """The member that has this name, among validators or among the others, as the roles say."""
    key = name_key(name, roles)
    link = state.get(MEMBER_NAMES, key)
    if link is None or not state.require(MEMBERS).has(link.account):
        return None
    record = member_record(state, link.account)
    return link.account if name_key(record.name, record.roles) == key else None


def check_free(state: State, account: Address, record: MemberRecord) -> MemberRecord:
    """Raises Invalid(`member_name_taken`), and as `check_name`."""
    check_name(record.name)
    if holder_of(state, record.name, record.roles) not in (None, account):
        raise Invalid("member_name_taken", f"another key is the member {record.name!r}")
    return record


def put_member(state: State, account: Address, record: MemberRecord) -> None:
    state.put(records.MEMBER_RECORDS, account, record)
    if record.name:
        state.put(MEMBER_NAMES, name_key(record.name, record.roles), records.MemberLink(account))


def named(state: State, account: Address, name: str) -> MemberRecord:
    """The record of a member under this name. Raises Invalid(`member_named`) if it has another.

    A key that has never validated gives up that role, so that it can share its validator's name.
    """
    record = member_record(state, account)
    if not record.name:
        dropped = None if state.before(VALIDATORS, account) else MemberRole.VALIDATOR
        return replace(record, name=name, roles=tuple(it for it in record.roles if it != dropped))
    if fold_name(record.name) != fold_name(name):
        why = f"this key is the member {record.name!r}; another name needs another key"
        raise Invalid("member_named", why)
    return record


def check_naming(state: State, sender: Address, action: NameMember) -> MemberRecord:
    check_name(action.name)
    record = named(state, sender, action.name)
    if name_key(record.name, record.roles) in [it.name_key for it in records.roster_of(state).open]:
        raise Invalid("member_name_taken", f"{record.name!r} has an open invitation")
    return check_free(state, sender, record)


def name_member(env: Environment, sender: Address, action: NameMember) -> None:
    record = check_naming(env.state, sender, action)
    put_member(env.state, sender, record)
    env.events.append(MemberNamed(sender, record.name, record.roles))
