"""Contracts, and the values of an ABI, as people type and read them."""

import re
from collections.abc import Sequence
from decimal import Decimal
from typing import Any

from p2p_aios.cli.shell.arguments import parse_id, parse_owner
from p2p_aios.cli.shell.display import plain_text, warn
from p2p_aios.crypto.keys import format_address, parse_address
from p2p_aios.errors import Invalid
from p2p_aios.scales import parse_scaled
from p2p_aios.sdk.client import Client
from p2p_aios.sdk.contracts.abi import AbiFields, AbiMethod, MisfitOutput
from p2p_aios.sdk.contracts.client import Contract, open_contract
from p2p_aios.types.learning import METRIC_ONE
from p2p_aios.units import format_amount, parse_amount


async def open_named(client: Client, which: str) -> Contract:
    """The contract with this number or address."""
    if which.isascii() and which.isdigit() and len(which) < 19:
        return await open_contract(client, int(which))
    if not which.lower().startswith("aios1"):
        why = "name a contract by its address or number; `aios contract list` shows them"
        raise Invalid("address_malformed", why)
    return await open_contract(client, parse_address(which))


def parse_arguments(method: AbiMethod, words: Sequence[str]) -> list[Any]:
    """Raises Invalid(`arguments_wrong`), and as `parse_owner`."""
    method.check_count(len(words))
    values = []
    for (name, kind), word in zip(method.parameters.items(), words, strict=False):
        try:
            values.append(_parse(kind, word))
        except ValueError:
            why = f"`{name}` of {method} is no {kind}"
            bare = "the contract has no ABI, so its argument is hexadecimal digits"
            raise Invalid("arguments_wrong", bare if kind == "raw" else why) from None
        except Invalid as fault:
            raise Invalid(fault.code, f"`{name}` of {method}: {fault.message}") from None
    return values


def _parse(kind: str, word: str) -> Any:
    if kind.endswith("[]"):
        return [_parse(kind[:-2], part.strip()) for part in word.split(",")] if word else []
    match kind:
        case "text":
            return word
        case "address":
            if word.isdecimal():
                why = (
                    "write an address, not a number; `aios contract list` shows those of contracts"
                )
                raise Invalid("address_malformed", why)
            return parse_owner(word)
        case "hash":
            return parse_id(word)
        case "amount":
            return parse_amount(word)
        case "millionths":
            size = parse_scaled(word.removeprefix("-"), METRIC_ONE, "it")
            return -size if word.startswith("-") else size
        case "bool":
            return bool(("false", "true", "no", "yes").index(word.lower()) % 2)
        case "bytes" | "raw":
            return bytes.fromhex(word.removeprefix("0x"))
    if not re.fullmatch(r"-?([0-9]{1,20}|[0-9]{1,3}(_[0-9]{3}){1,6})", word):
        raise ValueError(word)
    return int(word)


def show_value(kind: str, value: Any, is_json: bool) -> Any:
    """Text, or a value for JSON. There, numbers of 64 bits are text, as amounts are everywhere."""
    if isinstance(value, list):
        items = [show_value(kind[:-2], item, is_json) for item in value]
        return items if is_json else plain_text(items)
    if isinstance(value, bytes):
        return format_address(value) if kind == "address" else value.hex()  # type: ignore[arg-type]
    if is_json:
        return value if kind in ("bool", "u32") else str(value)
    if kind == "amount":
        return f"{format_amount(value)} AIOS"
    if kind == "millionths":
        return f"{Decimal(value) / METRIC_ONE:f}"
    return plain_text(value)


def show_fields(fields: AbiFields, values: dict[str, Any], is_json: bool) -> dict[str, Any]:
    return {name: show_value(fields[name], value, is_json) for name, value in values.items()}


def show_output(method: AbiMethod, output: Any, is_json: bool) -> Any:
    """output: as `AbiMethod.decode` gives it."""
    if isinstance(output, dict):
        return show_fields(method.results, output, is_json)
    kind = method.results.get("", "raw")
    if isinstance(output, MisfitOutput):
        warn("warning: the result does not fit the ABI of the contract; these are its bytes")
        kind = "raw"
    return None if output is None else show_value(kind, output, is_json)
