"""How parties that do not trust each other make a genesis.

Each founder signs an entry at home. The genesis is a function of the set of entries, and of nothing
else. So anybody can assemble it, and nobody has to trust who did. What is left to cheat with is the
set itself: founders notice another one by its chain id.
"""

import json
import time
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import fields, replace
from pathlib import Path
from typing import Final

from p2p_aios.codec import schema
from p2p_aios.codec.durations import format_duration
from p2p_aios.crypto.beacon import beacon_chain, beacon_seed
from p2p_aios.crypto.keys import address_of, is_signed
from p2p_aios.documents import FileMalformed, FileMissing, FileUnreadable, read_json
from p2p_aios.errors import Invalid
from p2p_aios.ledger.chapters import CLOSED_EDITIONS, FIRST_EDITIONS, RULEBOOK
from p2p_aios.ledger.genesis import genesis_state
from p2p_aios.ledger.governance.records import NAME as GOVERNANCE
from p2p_aios.ledger.membership.chapter import MEMBERSHIP
from p2p_aios.network import identity
from p2p_aios.node.addresses import expand_address
from p2p_aios.node.genesis import DORMANT_SAT, WORKING_BALANCE, ValidatorKeys, params_of
from p2p_aios.node.identity import load_genesis
from p2p_aios.params import PRESETS
from p2p_aios.sdk.invitation import KnownNode
from p2p_aios.store.formats import GENESIS_BYTES_MAX
from p2p_aios.system.terminal import join_lines
from p2p_aios.types.founding import (
    ROLES,
    Charter,
    FounderClaim,
    FounderEntry,
    Founding,
    claim_digest,
)
from p2p_aios.types.genesis import Genesis, GenesisAccount, GenesisValidator
from p2p_aios.types.governance import GovernanceParameters
from p2p_aios.types.membership import MembershipParameters
from p2p_aios.units import Amount, Millis, format_amount

CLOCK_AHEAD_MS_MAX: Final = 60_000
"""How far in the future an entry may be dated. The first block is later than every entry."""
_CHAPTERS: Final = {MembershipParameters: MEMBERSHIP.name, GovernanceParameters: GOVERNANCE}


def make_charter(network: str, preset: str, balance: Amount, *, is_closed: bool) -> Charter:
    """With the newest rules of this program. Raises Invalid(`unknown_preset`)."""
    chapters = CLOSED_EDITIONS if is_closed else FIRST_EDITIONS
    return Charter(network, balance, WORKING_BALANCE, DORMANT_SAT, chapters, params_of(preset))


def with_terms[Terms: (MembershipParameters, GovernanceParameters)](
    charter: Charter, terms: Terms
) -> Charter:
    """With these parameters of a chapter."""
    encoded = b"" if terms == type(terms)() else schema.encode(terms)
    chapters = tuple(
        replace(edition, parameters=encoded)
        if edition.chapter == _CHAPTERS[type(terms)]
        else edition
        for edition in charter.chapters
    )
    return replace(charter, chapters=chapters)


def terms_of[Terms: (MembershipParameters, GovernanceParameters)](
    charter: Charter, kind: type[Terms]
) -> Terms:
    given = {edition.chapter: edition.parameters for edition in charter.chapters}
    return schema.decode(kind, encoded) if (encoded := given.get(_CHAPTERS[kind])) else kind()


def describe_terms(charter: Charter) -> dict[str, str]:
    """Who takes part, who invites, and the periods of the DAO, in words."""
    members, dao = terms_of(charter, MembershipParameters), terms_of(charter, GovernanceParameters)
    words = {"membership": "open"}
    if is_closed(charter):
        words["membership"] = "private" if members.is_private else "closed"
        words["invitations"] = "by one validator" if members.one_invites else "by more than 2/3"
    for period in ("delay", "voting", "extension", "timelock", "grace"):
        blocks = getattr(dao, f"{period}_blocks")
        words[f"dao_{period}"] = format_duration(blocks * charter.params.block_interval_ms)
    return words


def make_entry(
    keys: ValidatorKeys,
    charter: Charter,
    name: str,
    address: str,
    rpc_url: str = "",
    certificate: str = "",
) -> FounderEntry:
    """An entry with the current time."""
    seed = beacon_seed(keys.validator.secret, charter.network)
    claim = FounderClaim(
        name,
        address,
        Millis(time.time_ns() // 10**6),
        keys.owner.public_key,
        keys.validator.public_key,
        keys.peer.public_key,
        beacon_chain(seed, charter.params.beacon_chain_length).anchor,
        charter,
        rpc_url,
        certificate,
    )
    return sign_claim(keys, claim)


def sign_claim(keys: ValidatorKeys, claim: FounderClaim) -> FounderEntry:
    digest = claim_digest(claim)
    return FounderEntry(claim, tuple(getattr(keys, role).sign_digest(digest) for role in ROLES))


def assemble(entries: Iterable[FounderEntry]) -> Founding:
    """The genesis of at least one entry. Their order, and copies of one, make no difference.

    Raises Invalid: `founders_disagree`, `founder_duplicate`, as `check_entry` and `genesis_state`.
    """
    by_claim = {check_entry(entry).claim: entry for entry in entries}
    claims = sorted(by_claim, key=lambda claim: claim.validator_key)
    _check_distinct(claims)
    _check_agreement(claims)
    charter = claims[0].charter
    balances = {address_of(claim.owner_key): charter.balance for claim in claims}
    balances |= {address_of(claim.validator_key): charter.working_balance for claim in claims}
    genesis = Genesis(
        charter.network,
        max(claim.created_ms for claim in claims),
        charter.params,
        charter.dormant_sat,
        tuple(map(_validator, claims)),
        tuple(GenesisAccount(account, balances[account]) for account in sorted(balances)),
        charter.chapters,
    )
    genesis_state(genesis, RULEBOOK)
    return Founding(tuple(by_claim[claim] for claim in claims), genesis)


def check_entry(entry: FounderEntry) -> FounderEntry:
    """Raises Invalid: `entry_forged`, `address_malformed`; and as `KnownNode.check`."""
    claim, digest = entry.claim, claim_digest(entry.claim)
    for role, key, signature in zip(ROLES, claim.keys, entry.signatures, strict=True):
        if not is_signed(key, digest, signature):
            raise Invalid(
                "entry_forged",
                f"the entry of {called(claim)} is not what its {role} key has signed; ask the "
                "founder to send it again, unchanged",
            )
    if expand_address(claim.address, 0) != claim.address:
        raise Invalid("address_malformed", f"{claim.address!r} is not written in the usual way")
    if claim.rpc_url:
        known_node(claim).check()
    return entry


def check_clock(founding: Founding, now_ms: int) -> None:
    """Raises Invalid(`entry_from_future`)."""
    latest = max((entry.claim for entry in founding.entries), key=lambda claim: claim.created_ms)
    if latest.created_ms > now_ms + CLOCK_AHEAD_MS_MAX:
        raise Invalid(
            "entry_from_future",
            f"the entry of {called(latest)} is dated {(latest.created_ms - now_ms) // 60_000:,} "
            "minutes from now. Correct the clock of this machine; or the founder corrects its "
            "clock, and makes a new entry",
        )


def read_founding(files: Sequence[Path], own: FounderEntry | None = None) -> Founding:
    """Assemble the entries in these files, and `own`. Each genesis in them must be the result.

    files: entries, results of `assemble`, and plain geneses. Raises Invalid: `entry_missing`,
    `genesis_differs`; and as `read_document` and `assemble`.
    """
    entries, geneses = [] if own is None else [own], {}
    for file in files:
        match read_document(file):
            case FounderEntry() as entry:
                entries.append(entry)
            case Founding(listed, genesis):
                if own is not None and all(each.claim != own.claim for each in listed):
                    raise Invalid(
                        "entry_missing", f"{file} was assembled without the entry of this folder"
                    )
                entries += listed
                geneses[file] = genesis
            case Genesis() as genesis:
                geneses[file] = genesis
    if len(entries) <= (own is not None) and any(len(g.validators) > 1 for g in geneses.values()):
        raise Invalid("entry_missing", "a genesis alone proves nothing: also name the entries")
    if not entries:
        raise Invalid("entry_missing", "none of the files is the entry of a founder")
    founding = assemble(entries)
    for file, genesis in geneses.items():
        if parts := _differing(genesis, founding.genesis):
            raise Invalid(
                "genesis_differs",
                f"the genesis in {file} does not follow from the {len(founding.entries)} entries: "
                f"it has other {', '.join(parts)}. Do not use it; assemble the entries again",
            )
    return founding


def read_network(file: Path) -> tuple[Genesis, list[str]]:
    """The genesis in a file, and for a result of `assemble` the addresses of its founders.

    Raises as `load_genesis` and `read_founding`.
    """
    if not is_founding(file):
        return load_genesis(file), []
    founding = read_founding([file])
    return founding.genesis, [peer_address(entry.claim) for entry in founding.entries]


def read_document(file: Path) -> FounderEntry | Founding | Genesis:
    """Raises Invalid: `entry_unreadable`, and with the file's name as `check_entry`."""
    try:
        found = read_json(file, GENESIS_BYTES_MAX)
        names = found.keys() if isinstance(found, dict) else ()
        if "entries" in names:
            return schema.from_json(Founding, found)
        if "validators" in names:
            return schema.from_json(Genesis, found)
        if "claim" not in names:
            raise FileMalformed("`aios network found` writes one")
        entry = schema.from_json(FounderEntry, found)
    except (FileMissing, FileUnreadable) as fault:
        raise Invalid("entry_unreadable", str(fault)) from None
    except (FileMalformed, Invalid) as fault:
        why = fault.message if isinstance(fault, Invalid) else fault
        raise Invalid("entry_unreadable", f"{file} is not the entry of a founder: {why}") from None
    try:
        return check_entry(entry)
    except Invalid as fault:
        raise Invalid(fault.code, f"{file}: {fault.message}") from None


def is_founding(file: Path) -> bool:
    """Whether the file looks like a result of `assemble`. A pipe is left alone."""
    try:
        return file.is_file() and "entries" in read_json(file, GENESIS_BYTES_MAX)
    except FileMissing, FileUnreadable, FileMalformed, OSError, TypeError:
        return False


def encode_document(document: FounderEntry | Founding | Genesis) -> bytes:
    """The content of a file that `read_document` reads."""
    return json.dumps(schema.to_json(document), indent=1).encode() + b"\n"


def peer_address(claim: FounderClaim) -> str:
    """The multiaddress of a founder's node, with its peer id."""
    return identity.address_of(claim.address, identity.PEER_PREFIX + claim.peer_key)


def known_node(claim: FounderClaim) -> KnownNode:
    return KnownNode(claim.rpc_url, claim.certificate, peer_address(claim))


def called(claim: FounderClaim) -> str:
    return f"{claim.name!r} at {claim.address}" if claim.name else claim.address


def is_closed(charter: Charter) -> bool:
    return any(edition.chapter == MEMBERSHIP.name for edition in charter.chapters)


def preset_of(charter: Charter) -> str | None:
    """None if this program has no preset with these parameters."""
    return next((name for name, params in PRESETS.items() if params == charter.params), None)


def _validator(claim: FounderClaim) -> GenesisValidator:
    peer = identity.PEER_PREFIX + claim.peer_key
    # Only private networks have names here. Stored entries must always give the same genesis.
    name = claim.name if terms_of(claim.charter, MembershipParameters).is_private else ""
    return GenesisValidator(
        address_of(claim.owner_key), claim.validator_key, peer, claim.beacon_anchor, name
    )


def _check_distinct(claims: Sequence[FounderClaim]) -> None:
    seen: dict[tuple[str, object], FounderClaim] = {}
    for claim in claims:
        marks: list[tuple[str, object]] = [("key", key) for key in claim.keys]
        marks += [("address", claim.address), ("beacon anchor", claim.beacon_anchor)]
        marks += [("name", claim.name.casefold())] if claim.name else []
        for mark in marks:
            if mark in seen:
                raise Invalid(
                    "founder_duplicate",
                    f"{called(seen[mark])} and {called(claim)} have the same {mark[0]}. If a "
                    "founder has made a new entry, leave out its old one",
                )
            seen[mark] = claim


def _check_agreement(claims: Sequence[FounderClaim]) -> None:
    if len({claim.charter for claim in claims}) == 1:
        return
    wishes = [dict(_wishes(claim.charter)) for claim in claims]
    topics = dict.fromkeys(topic for each in wishes for topic in each)
    disputed = [topic for topic in topics if len({each.get(topic) for each in wishes}) > 1]
    if "preset" in disputed:
        disputed = [topic for topic in disputed if not topic.startswith("params.")]
    if not all(is_closed(claim.charter) for claim in claims):
        disputed = [
            it for it in disputed if it not in ("invitations", "chapter membership")
        ] or disputed
    # Encoded parameters are shown only if nothing else explains the difference.
    disputed = [topic for topic in disputed if not topic.startswith("parameters")] or disputed
    lines = [
        f"  {called(claim)} wants "
        + ", ".join(f"{topic} {each.get(topic, 'none')}" for topic in disputed)
        for claim, each in zip(claims, wishes, strict=True)
    ]
    raise Invalid(
        "founders_disagree",
        join_lines(
            "the founders want different rules. Who changes its mind makes a new entry, with the "
            "same options and the same version of AIOS as the others",
            *lines,
        ),
    )


def _wishes(charter: Charter) -> Iterator[tuple[str, str]]:
    """All of a charter in words, by topic."""
    yield "network", repr(charter.network)
    for topic, words in describe_terms(charter).items():
        yield topic.replace("dao_", "DAO "), words
    yield "balance", f"{format_amount(charter.balance)} AIOS"
    yield "working balance", f"{format_amount(charter.working_balance)} AIOS"
    yield "dormant satoshis", str(charter.dormant_sat)
    yield "preset", preset_of(charter) or "unknown"
    for name, value in schema.to_json(charter.params).items():
        yield f"params.{name}", json.dumps(value)
    for edition in charter.chapters:
        yield f"chapter {edition.chapter}", str(edition.version)
        yield f"parameters of {edition.chapter}", edition.parameters.hex() or "none"


def _differing(given: Genesis, expected: Genesis) -> list[str]:
    names = [field.name for field in fields(Genesis)]
    return [name for name in names if getattr(given, name) != getattr(expected, name)]
