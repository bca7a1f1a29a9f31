"""`aios db`: checks, replays and compacts the chain on disk.

`p2p_aios.cli.db.migrate` adds `migrate` to the group.
"""

import sys
from dataclasses import asdict
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from p2p_aios.cli.shell.arguments import ConfigOption
from p2p_aios.cli.shell.display import emit_fields
from p2p_aios.cli.shell.progress import open_progress
from p2p_aios.cli.shell.session import current
from p2p_aios.errors import Corrupt, Invalid, Unavailable
from p2p_aios.system.refusal import reason
from p2p_aios.system.terminal import say, say_in_passing

if TYPE_CHECKING:
    from p2p_aios.ledger.rulebook import Rulebook

app = typer.Typer(
    help="Check, replay, compact and migrate a chain.",
    no_args_is_help=True,
    add_completion=False,
)


@app.command()
def check(config: ConfigOption = Path("node.toml")) -> None:
    """Check all blocks and the whole state for damage. This changes nothing.

    The command lists all problems, and returns status 4 if there are any. Stop the node first.

    \b
    aios db check --config mynode/node.toml
    """
    from p2p_aios.node.config import load_config
    from p2p_aios.node.identity import load_genesis
    from p2p_aios.store.chain import ChainStore
    from p2p_aios.store.check import check_chain
    from p2p_aios.store.compact import require_chain
    from p2p_aios.types.genesis import chain_id

    node = load_config(config).node
    folder = node.data / "chain"
    require_chain(folder)
    with ChainStore.open(folder, chain_id(load_genesis(node.genesis)), may_upgrade=False) as store:
        report = check_chain(store, _tell_progress())
    told: dict[str, Any] = asdict(report)
    problems = told.pop("problems")
    if problems:
        if not current().is_json:
            emit_fields(told)
            say(*(f"- {problem}" for problem in problems))
        raise Corrupt(
            "chain_unsound",
            f"{folder} is damaged; move it away, and the node downloads the chain again; keep the "
            "journal next to it, which records what a validator has signed",
            problems=list(problems),
        )
    emit_fields({**told, "verdict": "sound"})


@app.command()
def replay(
    config: ConfigOption = Path("node.toml"),
    program: Annotated[
        str | None,
        typer.Option(
            metavar="MODULE:NAME",
            help="The NodeProgram of a chain with chapters of its own. Its code runs here.",
        ),
    ] = None,
    scratch: Annotated[
        Path | None,
        typer.Option(
            metavar="FOLDER",
            help="Where the new state is kept meanwhile. Default: the folder for temporary files.",
        ),
    ] = None,
) -> None:
    """Execute all blocks again with the rules of this program, and compare the results.

    This changes nothing, and the node may go on running. So you can try a new version of AIOS
    before your node uses it. The command names the first block and field that differ, and then
    returns status 4.

    \b
    aios db replay --config mynode/node.toml
    """
    from contextlib import closing
    from tempfile import TemporaryDirectory

    from p2p_aios.node.chain.replay import replay_chain
    from p2p_aios.node.config import load_config
    from p2p_aios.node.identity import load_genesis
    from p2p_aios.store.compact import require_chain
    from p2p_aios.store.reading import open_reading

    node, rulebook = load_config(config).node, _load_rulebook(program)
    genesis, folder = load_genesis(node.genesis), node.data / "chain"
    require_chain(folder)
    try:
        temporary = TemporaryDirectory(prefix="aios-replay-", dir=scratch)
    except OSError as error:
        place = scratch or "the folder for temporary files"
        raise Unavailable("folder_unwritable", f"cannot write {place}: {reason(error)}") from None
    with temporary as name, closing(open_reading(folder)) as store, open_progress("blocks") as show:
        done = replay_chain(genesis, store.snapshot, rulebook, Path(name), show)
    emit_fields({**asdict(done), "block": done.block.hex(), "verdict": "same"})


@app.command()
def compact(config: ConfigOption = Path("node.toml")) -> None:
    """Free the disk space that the chain no longer uses.

    Until it is done, this needs additional space for a copy of the chain. You can interrupt it at
    any time. Stop the node first.

    \b
    aios db compact --config mynode/node.toml
    """
    from p2p_aios.node.config import load_config
    from p2p_aios.store.compact import compact_chain

    done = compact_chain(load_config(config).node.data / "chain")
    emit_fields(asdict(done))


def _load_rulebook(program: str | None) -> "Rulebook":
    """Raises Invalid(`program_unusable`)."""
    from p2p_aios.ledger.chapters import RULEBOOK

    if program is None:
        return RULEBOOK
    from pkgutil import resolve_name

    from p2p_aios.node.program import NodeProgram

    try:
        named = resolve_name(program)
    except (ImportError, AttributeError, ValueError) as error:
        raise Invalid(
            "program_unusable",
            f"cannot load {program!r}: {error}; install its module, or name its folder in "
            "PYTHONPATH",
        ) from None
    if not isinstance(named, NodeProgram):
        raise Invalid("program_unusable", f"{program!r} is no NodeProgram; write it as MODULE:NAME")
    return named.rulebook


def _tell_progress() -> Any:
    """A function that shows the progress of the check on a terminal."""
    if current().is_json or not sys.stderr.isatty():
        return lambda *_: None

    def tell(phase: str, done: int, total: int) -> None:
        say_in_passing(f"{phase}: {done:,} of {total:,}")

    return tell
