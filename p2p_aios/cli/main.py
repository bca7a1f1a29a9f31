"""Entry point of `aios`: global options, command groups, and how errors are reported.

Exit codes: 0 success, 1 refused (the same request will fail again), 2 wrong usage, 3 unavailable
(try again later), 4 corrupt (the node's own data is damaged), 130 interrupted, 141 the reader of
the output stopped first. Errors go to stderr as one message with their code in brackets. With
--json they go to stdout as one object.
"""

import errno
import os
import sys
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, Final

import typer

from p2p_aios import __version__
from p2p_aios.cli.shell import session
from p2p_aios.cli.shell.names import named
from p2p_aios.cli.shell.old_typer import mend_old_typer
from p2p_aios.cli.shell.plugins import RootGroup
from p2p_aios.cli.shell.repeats import refuse_repeats
from p2p_aios.cli.shell.streams import READER_GONE, drop_output, hold_streams, output_failure
from p2p_aios.documents import NAME_CHARS_MAX
from p2p_aios.errors import AiosError, Corrupt, Unavailable, first_error, invariant
from p2p_aios.system.clashes import find_clash
from p2p_aios.system.paths import expand_home, expand_variables
from p2p_aios.system.process import collect_rarely, use_one_thread
from p2p_aios.system.refusal import fault_of, reason
from p2p_aios.system.terminal import escape_python_reports, join_lines, say, warn

if TYPE_CHECKING:
    from p2p_aios.crypto.keys import KeyPair

HEADINGS: Final = {
    "For everybody": {
        "testnet": "Run a whole AIOS network on this machine.",
        "init": "Create a key and a profile.",
        "key": "Create, import, list and show keys.",
        "profile": "Saved settings: a node, its token, and a key.",
        "account": "Show balances, histories and the supply.",
        "tx": "Send coins, and look at transactions.",
        "explorer": "Show the network in a browser.",
        "verify": "Repeat calculations of the chain, and compare the results.",
        "doctor": "Find problems, and say how to solve them.",
    },
    "For workers, and sites with data": {
        "worker": "Contribute data and computing power.",
        "pump": "Copy data from databases and files, and back.",
        "data": "Register datasets, and see where they come from.",
        "storage": "Store files on the network: encrypted, and safe if nodes are lost.",
    },
    "For clients and researchers": {
        "job": "Pay workers to run or train a model, or for a single calculation.",
        "study": "Calculate statistics and models of several sites, without copying their tables.",
        "learn": "Train a model together with others.",
        "model": "Save and download models, predict and chat with them.",
        "agent": "Serve models as agents, and get a receipt with each answer.",
        "fairness": "Hold models to a standard of fairness.",
    },
    "For operators of nodes": {
        "node": "Run a node, and show its status.",
        "network": "Found a network with others, and admit its members.",
        "validator": "Vote on blocks, or choose who does.",
        "provider": "Store files for others, and earn coins.",
        "gov": "Propose changes, and vote on them: the DAO.",
        "chapter": "Show the rules of the chain, and vote for new ones.",
        "db": "Check, replay, archive, compact and migrate a chain.",
        "btc": "Measure how much bitcoin is dormant.",
    },
    "For developers": {
        "contract": "Write, test, deploy and call contracts.",
        "block": "Show finalized blocks.",
        "events": "Follow the events of new blocks.",
        "blob": "Store and fetch files by their CID.",
        "pash": "Show contributions and their rewards.",
        "supply": "Show the token supply of the past and of the next years.",
        "bench": "Measure AIOS on this machine, and compare it with others.",
        "attack": "Attack learning tasks, and show the accuracy and the income of the attackers.",
        "econ": "Simulate an economy of honest and dishonest participants.",
    },
}
"""The groups as `aios --help` lists them. Their lines stand here, so that it loads no group."""
GROUPS: Final = {name: line for lines in HEADINGS.values() for name, line in lines.items()}
WITH_OWN_OPTIONS: Final = ("testnet", "bench", "attack", "econ")
"""Groups whose commands have a --json of their own. Other global options go before the group."""
GLOBAL: Final = ("--rpc", "--profile", "--checkpoint")
"""Global options that take a value, and can stand anywhere."""
REFUSED: Final = 1
USAGE: Final = 2
UNAVAILABLE: Final = 3
CORRUPT: Final = 4
INTERRUPTED: Final = 130
NO_MEMORY: Final = OSError(errno.ENOMEM, None)
PARSER_ERROR: Final[Any] = next(
    kind for kind in typer.BadParameter.__mro__ if Exception in kind.__bases__
)
"""The base of the parser's errors: Click's in older versions of Typer, and its own in newer."""

RootGroup.headings = HEADINGS

app = typer.Typer(
    cls=RootGroup,
    no_args_is_help=True,
    rich_markup_mode=None,
    epilog="You can write --rpc and --json anywhere in a command. "
    "Exit codes: 1 refused, 2 wrong usage, 3 unavailable.",
)


def _print_version(is_wanted: bool) -> None:
    if is_wanted:
        say(__version__)
        raise typer.Exit


@app.callback()
def root(
    context: typer.Context,
    rpc: Annotated[
        str | None,
        typer.Option(
            "--rpc",
            metavar="URL",
            help="URL of the node. Default: $AIOS_RPC, then the profile, then port 8645.",
        ),
    ] = None,
    profile: Annotated[
        str | None,
        typer.Option(metavar="NAME", help="Saved settings to use; `aios init` creates them."),
    ] = None,
    checkpoint: Annotated[
        Path | None,
        typer.Option(
            metavar="FILE",
            help="Committee from `aios node checkpoint`, of a node that you trust. Then the node "
            "must prove what it says. Commands may renew the file with a later committee. "
            "Default: $AIOS_CHECKPOINT, then the profile.",
        ),
    ] = None,
    is_json: Annotated[
        bool, typer.Option("--json", help="Print JSON, for programs: one value per line.")
    ] = False,
    is_version: Annotated[
        bool,
        typer.Option(
            "--version", is_eager=True, callback=_print_version, help="Print the version."
        ),
    ] = False,
) -> None:
    """AIOS is a peer-to-peer network for AI work that can be checked.

    \b
    First steps:
      aios testnet demo                     # watch a network train a model
      aios testnet up --detach              # start your own testnet
      eval "$(aios testnet env)"            # use it in this shell
      aios testnet invite -o box.invite     # invite a machine
      aios worker join --invite box.invite  # join it as a Ray worker
      aios job run embed --help             # buy inference from the workers
      aios study regress --help             # analyse the tables of several sites
    """
    invariant(not is_version, "the callback of --version ends the command")
    session.open_session(rpc, is_json, profile or "", checkpoint, _unlock, _role(context))


def _role(context: typer.Context) -> str | None:
    """What a member must be for this command. None if that does not decide on the profile."""
    words, group = context.obj or [], context.invoked_subcommand
    options = {word.partition("=")[0] for word in words}
    if group not in words or options & {"--invite", "--key", "-k", "--help"}:
        return None
    match words[words.index(group) :]:
        case ["worker" | "validator", "list", *_] | ["network", "found" | "join" | "members", *_]:
            return None
        case ["worker", *_] | ["study", "key", *_]:
            return "site"
        case ["study" | "learn", *_]:
            return "researcher"
        case ["network" | "chapter", *_] | ["validator", "retire", *_]:
            return "validator"
    return None


def _unlock(name: str) -> "KeyPair | None":
    """The key that signs in: that of --key, of $AIOS_KEY, or `name`. None if the user has none."""
    # Imported here, so that commands without a key start faster.
    from p2p_aios.cli.shell.arguments import KEY_DEFAULT, signing_name, unlock
    from p2p_aios.cli.shell.keyring import key_path

    name, file = signing_name(_given("AIOS_KEY") or name), _given("AIOS_PASSPHRASE_FILE")
    if name == KEY_DEFAULT and not (session.current().folder and key_path(name).exists()):
        return None
    return unlock(name, Path(file) if file else None)


def _given(variable: str) -> Any:
    """The running command's option for this environment variable, or else the variable."""
    click: Any = getattr(typer.main, "click", typer.main)  # newer versions of Typer contain it
    context = click.get_current_context(silent=True)
    for option in context.command.params if context else ():
        if option.envvar == variable and option.param_type_name == "option":
            return context.params.get(option.name) or os.environ.get(variable)
    return os.environ.get(variable)


def main(arguments: Sequence[str] | None = None) -> int:
    """Run one command line. Returns the exit code."""
    hold_streams()
    escape_python_reports()
    expand_variables()
    use_one_thread()
    mend_old_typer()
    collect_rarely()
    given = hoist(expand_home(sys.argv[1:] if arguments is None else arguments))
    is_json = "--json" in given
    try:
        code = _run(given, is_json)
        sys.stdout.flush()
    except OSError as error:
        return _report_system(error, is_json)
    except MemoryError:
        return _report_system(NO_MEMORY, is_json)
    return code


def _run(given: list[str], is_json: bool) -> int:
    """Returns the exit code. Raises OSError if no command has handled it."""
    try:
        command = refuse_repeats(typer.main.get_command(app))
        result = command.main(given, prog_name="aios", standalone_mode=False, obj=given)
    except AiosError as fault:
        return _report(fault.code, fault.message, _exit_code(fault), is_json, fault.details)
    except PARSER_ERROR as error:
        return _report_usage(error, is_json, given)
    except ImportError:
        if clash := find_clash():
            return _report("name_clash", clash, REFUSED, is_json, {})
        raise
    except typer.Abort, KeyboardInterrupt:
        return INTERRUPTED
    except BaseExceptionGroup as group:
        return _report_group(group, is_json)
    except SystemExit as end:
        if isinstance(end.__context__, BrokenPipeError):  # Typer turns it into status 1
            raise end.__context__ from None
        raise
    return result if isinstance(result, int) else 0


def hoist(arguments: list[str]) -> list[str]:
    """Move the global options to the front, so that they can stand anywhere.

    Commands of other packages, and those of WITH_OWN_OPTIONS, parse their options themselves.
    """
    group = _group(arguments)
    if group not in GROUPS or group in WITH_OWN_OPTIONS:
        return arguments
    nodes = [at for at, word in enumerate(arguments) if word.partition("=")[0] == "--rpc"]
    # A contributor takes several nodes, and parses them itself.
    has_several = group == "worker" and len(nodes) > 1 and nodes[0] > arguments.index(group)
    moved = tuple(name for name in GLOBAL if name != "--rpc" or not has_several)
    front: list[str] = []
    rest: list[str] = []
    words = iter(arguments)
    for word in words:
        if word == "--":
            rest += [word, *words]
        elif word == "--json" or word.startswith(tuple(f"{name}=" for name in moved)):
            front.append(word)
        elif word in moved:
            front += [word, *(value for value in [next(words, None)] if value is not None)]
        else:
            rest.append(word)
    return front + rest


def _group(arguments: list[str]) -> str | None:
    """The command group: the first word that is no option and no value of a global option."""
    words = iter(arguments)
    for word in words:
        if word in GLOBAL:
            next(words, None)
        elif not word.startswith("-"):
            return word
    return None


def _exit_code(fault: AiosError) -> int:
    if isinstance(fault, Unavailable):
        return UNAVAILABLE
    return CORRUPT if isinstance(fault, Corrupt) else REFUSED


def _report(code: str, message: str, exit_code: int, is_json: bool, details: dict[str, Any]) -> int:
    if is_json:
        from p2p_aios.cli.shell.display import emit_json

        emit_json({"error": {"code": code, "message": message, **details}})
    else:
        with suppress(OSError):  # if stderr is closed, the exit code must do
            first, *below = join_lines(message).split("\n")
            warn(*map(named, (f"error [{code}]: {first}", *below)))
    return exit_code


def _report_system(error: OSError, is_json: bool) -> int:
    """Report an error of the operating system: of writing the output, or any other."""
    failed = output_failure()
    if isinstance(failed or error, BrokenPipeError):
        drop_output()
        return READER_GONE
    if failed is None:
        fault = fault_of(error)
        return _report(fault.code, fault.message, UNAVAILABLE, is_json, {})
    drop_output()
    message = f"cannot write to standard output: {reason(failed)}"
    return _report("output_unwritable", message, UNAVAILABLE, False, {})


def _report_usage(error: Any, is_json: bool, given: Sequence[str]) -> int:
    # An argument that was refused has its own code: see `arguments.checked`.
    cause = error.__cause__
    code = cause.code if isinstance(cause, AiosError) else "usage"
    message = error.format_message()
    if code == "usage":
        message = _without_secrets(message, given)
    context = getattr(error, "ctx", None)
    if context is not None and message == context.get_help():
        # The user gave no arguments: print the help.
        if is_json:
            return _report(code, f"{context.command_path} needs a command", USAGE, is_json, {})
        warn(*message.split("\n"))
        return USAGE
    message = message.replace("\n\t", " ")  # the parser lists choices in this way
    if context is not None and not is_json:
        warn(*context.get_usage().split("\n"))
        end = "" if message.endswith("?") else "."
        message = f"{message.rstrip('.')}{end} See `{context.command_path} --help`."
    return _report(code, message, USAGE, is_json, {})


def _without_secrets(message: str, given: Sequence[str]) -> str:
    """The parser's message, unless it would repeat a word that may be a passphrase or a key."""
    if message.startswith("Got unexpected extra argument"):
        return "there are too many words for this command"
    for word in (part for own in given for part in own.split("=", own.startswith("--"))):
        if len(word) > NAME_CHARS_MAX and word[:8] in message:
            return f"a word of {len(word)} characters is not valid here"
    return message


def _report_group(group: BaseExceptionGroup[BaseException], is_json: bool) -> int:
    """Trio wraps errors in groups: report the first expected one, or raise the group again."""
    if group.subgroup(KeyboardInterrupt) is not None:
        return INTERRUPTED
    found = first_error(group, AiosError, (OSError, MemoryError))
    if isinstance(found, AiosError):
        return _report(found.code, found.message, _exit_code(found), is_json, found.details)
    raise found


if __name__ == "__main__":
    sys.exit(main())
