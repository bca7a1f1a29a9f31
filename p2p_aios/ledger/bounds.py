"""Limits of the protocol parameters."""

from p2p_aios.errors import Invalid
from p2p_aios.ledger.registry.records import FAULT_EPOCHS_MAX
from p2p_aios.params import Params
from p2p_aios.types.block import BLOCK_BYTES_MAX, BLOCK_TRANSACTIONS_MAX
from p2p_aios.types.contribution import Kind
from p2p_aios.types.transaction import TRANSACTION_BYTES_MAX
from p2p_aios.units import FIXED_ONE


def check_params(params: Params) -> None:
    """Raises Invalid(`params_out_of_range`)."""
    bounds = (
        ("the sum of the shares", sum(each.share for each in params.contributions), FIXED_ONE),
        ("the value of work for a round", _value_of_round(params), FIXED_ONE),
        ("the value of work for a job", _value_of_job(params), FIXED_ONE),
        ("evidence_epochs", params.evidence_epochs, FAULT_EPOCHS_MAX),
        ("block_transactions_max", params.block_transactions_max, BLOCK_TRANSACTIONS_MAX),
        ("block_bytes_max", params.block_bytes_max, BLOCK_BYTES_MAX),
        ("transaction_bytes_max", params.transaction_bytes_max, TRANSACTION_BYTES_MAX),
        ("transaction_bytes_max", params.transaction_bytes_max, params.block_bytes_max),
    )
    for name, value, most in bounds:
        if value > most:
            raise Invalid("params_out_of_range", f"{name} is {value}; the maximum is {most}")
    if params.worker_bond_min < 1:
        raise Invalid("params_out_of_range", "worker_bond_min must be at least 1")
    if any(min(each.share, each.value) < 0 for each in params.contributions):
        raise Invalid("params_out_of_range", "a share or value of contributions is negative")


def _value_of_job(params: Params) -> int:
    """For each unit that was burned for an audited job, as in `_value_of_round`."""
    terms = params.contributions
    return terms[Kind.DECISIONS - 1].value + terms[Kind.COMPUTE - 1].value


def _value_of_round(params: Params) -> int:
    """For each unit that was burned for a round. More than 1 would pay for orders from oneself."""
    terms = params.contributions
    return terms[Kind.DECISIONS - 1].value + terms[Kind.UPDATES - 1].value
