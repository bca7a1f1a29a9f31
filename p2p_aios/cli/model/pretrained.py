"""`aios model pull` and `aios model chat`."""

import os
import sys
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final

import typer

from p2p_aios.cli.agent.options import is_pretrained_name
from p2p_aios.cli.model.options import ModelFlags, refuse_unexported
from p2p_aios.cli.shell.arguments import checked
from p2p_aios.cli.shell.bases import DraftOption
from p2p_aios.cli.shell.display import emit_fields, emit_json, show_growing
from p2p_aios.cli.shell.progress import open_steps
from p2p_aios.cli.shell.session import current
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.system.terminal import say, warn

if TYPE_CHECKING:
    from compute.sdk.pretrained import ChatAnswer

PretrainedArgument = Annotated[
    str,
    typer.Argument(
        metavar="MODEL",
        help="A folder of transformers, a GGUF file, or a model of Hugging Face: "
        "OWNER/NAME[:TYPE][@REVISION].",
    ),
]
TopKOption = Annotated[
    int, typer.Option(help="Draw only among so many likeliest tokens; 0 is all.")
]
MinPOption = Annotated[
    float, typer.Option(help="Draw only among tokens with this share of the top probability.")
]
RepeatOption = Annotated[float, typer.Option(help="Divide the logits of the last 64 tokens by it.")]
PresenceOption = Annotated[float, typer.Option(help="Subtract it from their logits, once.")]
FrequencyOption = Annotated[float, typer.Option(help="Subtract it for each time that they came.")]
ThinkOption = Annotated[
    bool | None,
    typer.Option("--think/--no-think", help="Let a model that can do so think before it answers."),
]
BudgetOption = Annotated[
    int | None, typer.Option(min=0, metavar="TOKENS", help="End a thought after so many tokens.")
]
LINE_BYTES_MAX: Final = 1 << 20


def pull(model: PretrainedArgument) -> None:
    """Download a pretrained model, check it, and show the hashes of its files.

    It gets the newest commit, and mends damaged files. An interrupted download goes on where it
    stopped. A folder or file is only checked.

    \b
    aios model pull sentence-transformers/all-MiniLM-L6-v2
    aios model pull facebook/dinov2-small
    aios model pull ./my-model --json
    """
    from compute.sdk.pretrained import pull_model

    refuse_unexported(model)
    notes: list[str] = []
    with open_steps() as show:
        fields, hashes = pull_model(model, show, notes.append)
    for note in notes:
        warn(note)
    if current().is_json:
        emit_json({**fields, "files": hashes})
    else:
        emit_fields(fields)
        say("", *(f"{digest}  {name}" for name, digest in hashes.items()))


def chat(
    model: Annotated[
        str,
        typer.Argument(
            metavar="MODEL",
            help="A model folder, a folder of transformers, a GGUF file, or OWNER/NAME[:TYPE] of "
            "Hugging Face.",
        ),
    ],
    message: Annotated[
        str | None,
        typer.Option("--message", "-m", metavar="TEXT", help="Answer only this, and end."),
    ] = None,
    system: Annotated[
        str | None, typer.Option(metavar="TEXT", help="Instructions for the whole chat.")
    ] = None,
    temperature: Annotated[
        float, typer.Option(help="0 takes the likeliest token. More gives more variety.")
    ] = 0.0,
    top_p: Annotated[
        float, typer.Option(help="Draw only among the likeliest tokens with this probability.")
    ] = 1.0,
    seed: Annotated[int, typer.Option(help="With a temperature, it decides the draws.")] = 0,
    tokens_max: Annotated[
        int, typer.Option("--max-tokens", min=1, help="Length of the longest answer.")
    ] = 256,
    draft: DraftOption = None,
    top_k: TopKOption = 0,
    min_p: MinPOption = 0.0,
    repeat_penalty: RepeatOption = 1.0,
    presence_penalty: PresenceOption = 0.0,
    frequency_penalty: FrequencyOption = 0.0,
    think: ThinkOption = None,
    reasoning_budget: BudgetOption = None,
) -> None:
    """Chat with a language model. Every machine gives the same answers.

    Without --message, each line of the input is a message. Ctrl-C stops an answer, and Ctrl-D ends
    the chat. A thought goes to the standard error. With --json, each answer has its tokens and a
    digest of its logits.

    \b
    aios model chat HuggingFaceTB/SmolLM2-135M-Instruct
    aios model chat assistant
    aios model chat ./smollm2-1.7b-instruct-q4_k_m.gguf
    aios model chat HuggingFaceTB/SmolLM3-3B --think --max-tokens 2000
    aios model chat ./large.gguf --draft ./small.gguf
    aios model chat ./my-model -m "Name three colours." --temperature 0.7 --seed 1 --json
    """
    from compute.pretrained.api import check_chats
    from compute.sdk.pretrained import Assistant, Thinking, TokenSampling, open_pretrained

    penalties = repeat_penalty, presence_penalty, frequency_penalty
    sampling = checked(TokenSampling)(temperature, top_p, seed, top_k, min_p, *penalties)
    if message is not None and not message.strip():
        raise typer.BadParameter("the message is empty")
    if not temperature and (seed or top_p < 1 or top_k or min_p):
        warn("--seed, --top-p, --top-k and --min-p have no effect without a --temperature")
    if not is_pretrained(model):  # The other formats take long to import.
        refuse_unexported(model)
    tuned = ModelFlags().load(model) if _is_trained(model) else None
    with open_steps() as show:
        opened = tuned or open_pretrained(model, on_progress=show, check=check_chats)
        assistant = Assistant(opened, draft=draft, on_progress=show)
    thinking = Thinking(think, reasoning_budget)
    if thinking.is_asked and assistant.pretrained.coder.thought_marks is None:
        warn("this model cannot think: its chat template and its tokens mark no thoughts")
    answer = partial(assistant.answer, sampling=sampling, tokens_max=tokens_max, thinking=thinking)
    _converse(answer, message, system, tokens_max)


def _converse(
    ask: "Callable[..., ChatAnswer]", message: str | None, system: str | None, tokens_max: int
) -> None:
    is_typed = message is None and sys.stdin.isatty()
    history = [] if system is None else [{"role": "system", "content": system}]
    lines = _read_typed() if is_typed else _read_piped()
    for text in filter(None, map(str.strip, lines)) if message is None else [message]:
        asked = [*history, {"role": "user", "content": text}]
        try:
            with show_growing() as listeners:
                answer = ask(asked, **listeners)
        except (Invalid, Unavailable, KeyboardInterrupt) as fault:
            if not is_typed or (isinstance(fault, Unavailable) and not fault.has(Trait.AGAIN)):
                raise
            why = ["", "stopped"] if isinstance(fault, KeyboardInterrupt) else [str(fault)]
            warn(*why, "the model will not remember this message")
            continue
        _end_answer(answer, tokens_max)
        said = {"content": answer.text, "reasoning_content": answer.reasoning_content}
        history = [*asked, {"role": "assistant", **said}]


def is_pretrained(model: str) -> bool:
    """Whether it is a folder of transformers, a GGUF file, or a name of Hugging Face."""
    if os.path.isdir(model):
        return os.path.isfile(Path(model, "config.json")) and not _is_trained(model)
    if os.path.isfile(model):
        from compute.pretrained.api import is_gguf_name

        return is_gguf_name(model)
    # If its first part is a folder, it is a mistyped path.
    return is_pretrained_name(model) and not os.path.isdir(model.partition("/")[0])


def _is_trained(model: str) -> bool:
    if not os.path.isdir(model):
        return False
    # Imported here: other models start sooner without Arrow.
    from compute.export.api import is_model_folder

    return is_model_folder(model)


def _read_typed() -> Iterator[str]:
    """Without readline, a terminal has no arrow keys, and cuts a line at 4,095 bytes."""
    with suppress(ImportError):
        import readline  # noqa: F401
    warn("Type a message. Ctrl-C stops an answer, and Ctrl-D ends the chat.")
    while True:
        try:
            yield input("> " if sys.stdout.isatty() else "")
        except UnicodeDecodeError:
            warn("text_malformed: the text is not UTF-8")
        except EOFError:
            warn()
            return


def _read_piped() -> Iterator[str]:
    """Raises Invalid(`text_malformed`)."""
    while line := sys.stdin.buffer.readline(LINE_BYTES_MAX + 1):
        if len(line) > LINE_BYTES_MAX:
            raise Invalid("text_malformed", f"a line may have at most {LINE_BYTES_MAX} bytes")
        yield from line.decode("utf-8-sig", "surrogateescape").split("\r")


def _end_answer(answer: "ChatAnswer", tokens_max: int) -> None:
    if current().is_json:
        emit_json(answer.as_json())
        return
    say()
    if not answer.is_complete:
        why = "see --max-tokens" if len(answer.tokens) == tokens_max else "the context is full"
        warn(f"the answer was cut after {len(answer.tokens)} tokens: {why}")
