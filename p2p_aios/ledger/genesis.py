"""Checks a genesis, and makes the first state from it."""

from dataclasses import replace
from typing import Final

from p2p_aios.errors import Invalid
from p2p_aios.ledger.activation.records import ACTIVE, ActiveChapters
from p2p_aios.ledger.bounds import check_params
from p2p_aios.ledger.money.records import (
    ACCOUNTS,
    SUPPLY,
    SUPPLY_PER_SATOSHI,
    Account,
    Held,
    Supply,
)
from p2p_aios.ledger.money.supply import block_reward
from p2p_aios.ledger.registry.backing import NOTHING
from p2p_aios.ledger.registry.beacon import genesis_mix
from p2p_aios.ledger.registry.committees import elect
from p2p_aios.ledger.registry.records import (
    CHAIN,
    COMMITTEES,
    PEER_CLAIMS,
    VALIDATOR_INDEX,
    VALIDATORS,
    ChainState,
    PeerClaim,
    Validator,
    ValidatorIndex,
    epoch_key,
    new_validator,
)
from p2p_aios.ledger.rulebook import Rulebook
from p2p_aios.ledger.shares.records import CONTRIBUTIONS
from p2p_aios.ledger.state import State
from p2p_aios.params import Params
from p2p_aios.types.activation import DatedEdition
from p2p_aios.types.committee import Committee
from p2p_aios.types.genesis import Genesis, GenesisValidator, chain_id
from p2p_aios.units import Amount, Epoch, Height, Sum

_NOTHING: Final[dict[bytes, bytes]] = {}


def genesis_state(genesis: Genesis, rulebook: Rulebook) -> dict[bytes, bytes]:
    """The state at height 0: values by full key.

    Raises Invalid: `params_out_of_range`, `too_many_validators`, `genesis_duplicate`,
    `genesis_exceeds_supply`, `genesis_unordered`, `genesis_parameters`. Raises Outdated if
    `rulebook` does not contain a chapter.
    """
    check_genesis(genesis)
    state = State(_NOTHING)
    mix = genesis_mix(chain_id(genesis))
    state.put(CHAIN, b"", ChainState(Height(0), mix, crowded=0, is_hiring=False))
    for account in genesis.accounts:
        state.put(ACCOUNTS, account.address, Account(account.balance, 0))
    state.put(SUPPLY, b"", _first_supply(genesis))
    validators = founding_validators(genesis)
    for validator in validators:
        state.put(VALIDATORS, validator.address, validator)
        state.put(PEER_CLAIMS, validator.peer_id, PeerClaim(validator.address))
        earned = replace(NOTHING, influence=validator.influence)
        state.put(CONTRIBUTIONS, validator.address, earned)
    addresses = tuple(sorted(validator.address for validator in validators))
    state.put(VALIDATOR_INDEX, b"", ValidatorIndex(addresses))
    for epoch in (Epoch(0), Epoch(1)):
        state.put(COMMITTEES, epoch_key(epoch), founding_committee(genesis, epoch))
    active = tuple(DatedEdition(edition, Epoch(0)) for edition in genesis.chapters)
    state.put(ACTIVE, b"", ActiveChapters(active, coming=()))
    for edition in genesis.chapters:
        if not rulebook.is_sound(edition, genesis.params):
            raise Invalid("genesis_parameters", f"chapter {edition.chapter} has invalid parameters")
        rulebook.chapter(edition).first_records(state)
        rulebook.chapter(edition).at_genesis(state, genesis)
    return {key: value for key, value in state.writes().items() if value is not None}


def founding_committee(genesis: Genesis, epoch: Epoch) -> Committee:
    """The committee of epoch 0 or 1."""
    members = elect(founding_validators(genesis), genesis.params.committee_seats_max)
    return Committee(epoch, members, genesis_mix(chain_id(genesis)))


def founding_validators(genesis: Genesis) -> tuple[Validator, ...]:
    """All have the same influence. Together, they have as much as if they had earned all rewards
    of `founding_epochs`. So nobody can take over a young chain in its first days."""
    params = genesis.params
    era_blocks = params.era_epochs * params.epoch_blocks
    reward = block_reward(_first_supply(genesis).reserve, params, era_blocks)
    rewards = reward * params.epoch_blocks * params.founding_epochs
    influence = Sum(max(1, rewards // len(genesis.validators)))
    return tuple(_validator(founder, params, influence) for founder in genesis.validators)


def check_genesis(genesis: Genesis) -> None:
    """Raises as `genesis_state`."""
    params = genesis.params
    check_params(params)
    if len(genesis.validators) > params.committee_seats_max:
        raise Invalid(
            "too_many_validators", f"at most {params.committee_seats_max} validators have seats"
        )
    keys = [founder.public_key for founder in genesis.validators]
    peers = [founder.peer_id for founder in genesis.validators]
    accounts = [account.address for account in genesis.accounts]
    for what, values in (("public keys", keys), ("peer ids", peers), ("accounts", accounts)):
        if len(set(values)) < len(values):
            raise Invalid("genesis_duplicate", f"two of the {what} are the same")
    names = [edition.chapter for edition in genesis.chapters]
    if names != sorted(set(names)):
        raise Invalid("genesis_unordered", "name each chapter once, in ascending order")
    granted = sum(held.amount for held in _granted(genesis))
    target = SUPPLY_PER_SATOSHI * genesis.dormant_sat
    if granted > target:
        raise Invalid(
            "genesis_exceeds_supply",
            f"accounts and bonds hold {granted} units, but eq. (10) allows at most {target}",
        )


def _granted(genesis: Genesis) -> tuple[Held, ...]:
    """What accounts and the bonds of founders hold, by table."""
    balances = sum(account.balance for account in genesis.accounts)
    bonds = genesis.params.validator_bond_min * len(genesis.validators)
    return (Held(ACCOUNTS.prefix, Amount(balances)), Held(VALIDATORS.prefix, Amount(bonds)))


def _first_supply(genesis: Genesis) -> Supply:
    granted = _granted(genesis)
    nothing = Amount(0)
    return Supply(
        genesis.dormant_sat,
        reserve=Amount(
            SUPPLY_PER_SATOSHI * genesis.dormant_sat - sum(held.amount for held in granted)
        ),
        burn_debt=nothing,
        held=granted,
        accrued=nothing,
        fees=nothing,
        treasury=nothing,
        reward=nothing,
    )


def _validator(founder: GenesisValidator, params: Params, influence: Sum) -> Validator:
    return new_validator(
        founder.public_key,
        founder.owner,
        founder.peer_id,
        founder.beacon_anchor,
        params.validator_bond_min,
        influence,
    )
