"""Declares options that several commands share once, as a dataclass.

@dataclass(frozen=True, slots=True)
class Signing:
    key: KeyOption = "default"
    fee: FeeOption = None

@app.command()
@spread
def retire(signing: Signing) -> None: ...      # has --key and --fee

With `HEADING = "..."` in the class, the help lists all its options under these words.
"""

import inspect
import typing
from collections.abc import Callable
from copy import copy
from dataclasses import MISSING, fields, is_dataclass
from typing import Any


def spread(command: Callable[..., None]) -> Callable[..., None]:
    """`command`, with the fields of each dataclass parameter as separate options."""
    hints = typing.get_type_hints(command, include_extras=True)
    groups: dict[str, Any] = {name: hint for name, hint in hints.items() if is_dataclass(hint)}
    parameters = [
        parameter.replace(kind=inspect.Parameter.KEYWORD_ONLY)
        for parameter in inspect.signature(command).parameters.values()
        if parameter.name not in groups
    ]
    # List the command's own options first: they are more important in its help.
    for group in groups.values():
        parameters += _options(group)

    def run(**given: Any) -> None:
        for name, group in groups.items():
            given[name] = group(**{field.name: given.pop(field.name) for field in fields(group)})
        command(**given)

    run.__name__, run.__doc__ = command.__name__, command.__doc__
    run.__annotations__ = {each.name: each.annotation for each in parameters}
    # Typer reads names, defaults and annotations from the signature.
    run.__signature__ = inspect.Signature(parameters)  # type: ignore[attr-defined]
    return run


def list_first(heading: str, *names: str) -> Callable[[Callable[..., None]], Callable[..., None]]:
    """Move these options of a `spread` command to the top of its help, under one heading."""

    def rearrange(command: Callable[..., None]) -> Callable[..., None]:
        others = dict(inspect.signature(command).parameters)
        first = []
        for name in names:
            hint = command.__annotations__[name] = _under(heading, others[name].annotation)
            first.append(others.pop(name).replace(annotation=hint))
        command.__signature__ = inspect.Signature([*first, *others.values()])  # type: ignore[attr-defined]
        return command

    return rearrange


def _options(group: Any) -> list[inspect.Parameter]:
    hints = typing.get_type_hints(group, include_extras=True)
    return [
        inspect.Parameter(
            field.name,
            inspect.Parameter.KEYWORD_ONLY,
            default=inspect.Parameter.empty if field.default is MISSING else field.default,
            annotation=_under(getattr(group, "HEADING", None), hints[field.name]),
        )
        for field in fields(group)
    ]


def _under(heading: str | None, hint: Any) -> Any:
    if heading is None:
        return hint
    kind, shared = typing.get_args(hint)
    option = copy(shared)
    option.rich_help_panel = heading
    return typing.Annotated[kind, option]
