"""The genesis of the new chain. It follows from the old state alone, so all operators get the same.

Its hash differs from the old chain id, which every signature covers. So no old transaction or vote
is valid on the new chain, and nonces can start at 0 again.
"""

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, fields, replace
from typing import Final

from p2p_aios.crypto.keys import parse_address
from p2p_aios.errors import Invalid
from p2p_aios.ledger.chapters import FIRST_EDITIONS, RULEBOOK
from p2p_aios.ledger.genesis import genesis_state
from p2p_aios.params import MAINNET, PRESETS, Params
from p2p_aios.types.genesis import Genesis, GenesisAccount, GenesisValidator
from p2p_aios.units import Address, Amount, Hash, Millis, PublicKey
from testnet.migration.old_chain import OldState, source_damaged
from testnet.migration.records import OldRecord

ACCOUNTS_MAX: Final = 4096
"""As many as the encoding of a genesis allows."""


@dataclass(frozen=True, slots=True)
class NewStart:
    genesis: Genesis
    refunds: tuple[OldRecord, ...]
    """Coins that were locked, and are part of their owners' balances now."""
    owed: tuple[GenesisAccount, ...]
    """Accounts for which the genesis has no room. The payer holds their coins."""


def derive_genesis(state: OldState, payer: Address | None = None) -> NewStart:
    """Raises Invalid(`migration_too_many_accounts`), Corrupt(`migration_source_damaged`), and as
    `genesis_state`."""
    (supply,), refunds = state.tables["supply"], tuple(_refunds(state))
    balances = Counter[Address]()
    for account in state.tables["accounts"]:
        balances[parse_address(account["address"])] += int(account["balance"])
    for refund in refunds:
        balances[parse_address(refund["owner"])] += int(refund["amount"])
    if balances.total() != sum(int(supply[pool]) for pool in ("accounts", "escrow", "bonds")):
        raise source_damaged("the old state", "its coins do not add up to its supply")
    accounts, owed = fit_accounts(+balances, payer)
    genesis = Genesis(
        network=state.genesis["network"],
        timestamp_ms=Millis(state.timestamp_ms),
        params=_params(state.genesis["params"]),
        dormant_sat=supply["dormant_sat"],
        validators=tuple(map(_founder, state.tables["validators"])),
        accounts=accounts,
        chapters=FIRST_EDITIONS,
    )
    genesis_state(genesis, RULEBOOK)  # refuses what no node would start with
    return NewStart(genesis, refunds, owed)


def fit_accounts(
    balances: Counter[Address], payer: Address | None
) -> tuple[tuple[GenesisAccount, ...], tuple[GenesisAccount, ...]]:
    """The accounts of the genesis, and the smallest ones for which it has no room."""
    owed = Counter[Address]()
    if len(balances) > ACCOUNTS_MAX:
        if payer is None:
            raise Invalid(
                "migration_too_many_accounts",
                f"{len(balances):,} accounts have coins, but a genesis holds {ACCOUNTS_MAX:,}; "
                "name an account with --payer, which gets the smallest balances and pays them out",
            )
        others = sorted(set(balances) - {payer}, key=lambda owner: (-balances[owner], owner))
        owed = Counter({owner: balances[owner] for owner in others[ACCOUNTS_MAX - 1 :]})
        balances = balances - owed + Counter({payer: owed.total()})
    return _accounts(balances), _accounts(owed)


def _accounts(balances: Counter[Address]) -> tuple[GenesisAccount, ...]:
    return tuple(GenesisAccount(owner, Amount(balances[owner])) for owner in sorted(balances))


def _refunds(state: OldState) -> Iterator[OldRecord]:
    for table, kind in (("tasks", "budget"), ("jobs", "payment")):
        for order in state.tables[table]:
            if int(order["escrow"]):
                yield _refund(order["submitter"], order["escrow"], kind, order["id"])
    bonds = {task["id"]: task["spec"]["bond"] for task in state.tables["tasks"]}
    for record in state.tables["rounds"]:
        if int(record["bonds"]):
            # When REVEAL ended, those who had not revealed lost their bonds.
            pledge = "update" if record["phase"] == "attest" else "commitment"
            for seat in record["seats"]:
                if seat[pledge] is not None:
                    yield _refund(seat["worker"], bonds[record["task"]], "bond", record["task"])


def _refund(owner: str, amount: str, kind: str, source: str) -> OldRecord:
    return {"owner": owner, "amount": amount, "kind": kind, "source": source}


def _params(old: OldRecord) -> Params:
    """The old values. Parameters that are new come from the preset with the same epochs."""
    kept = {field.name: int(old[field.name]) for field in fields(Params) if field.name in old}
    alike = (preset for preset in PRESETS.values() if preset.epoch_blocks == old["epoch_blocks"])
    return replace(next(alike, MAINNET), **kept)  # type: ignore[arg-type]


def _founder(validator: OldRecord) -> GenesisValidator:
    # Not the old anchor: everybody knows the secrets that follow it, and so would know the draws.
    anchor = validator["next_anchor"] or validator["head"]
    return GenesisValidator(
        owner=parse_address(validator["owner"]),
        public_key=PublicKey(bytes.fromhex(validator["public_key"])),
        peer_id=bytes.fromhex(validator["peer_id"]),
        beacon_anchor=Hash(bytes.fromhex(anchor)),
    )
