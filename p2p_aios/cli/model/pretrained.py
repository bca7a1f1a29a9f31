"""`aios model pull` and `aios model chat`."""

import sys
from collections.abc import Iterator
from dataclasses import asdict
from typing import TYPE_CHECKING, Annotated, Final

import typer

from p2p_aios.cli.shell.display import emit_fields, emit_json, print_table
from p2p_aios.cli.shell.progress import open_steps
from p2p_aios.cli.shell.session import current
from p2p_aios.errors import Invalid
from p2p_aios.system.terminal import say, say_piece, warn

if TYPE_CHECKING:
    from compute.sdk.pretrained import ChatAnswer

PretrainedArgument = Annotated[
    str,
    typer.Argument(
        metavar="MODEL",
        help="A folder of transformers, or a model of Hugging Face: OWNER/NAME[@REVISION].",
    ),
]
LINE_BYTES_MAX: Final = 1 << 20


def pull(model: PretrainedArgument) -> None:
    """Download a pretrained model, check it, and show the hashes of its files.

    It gets the newest commit, and mends damaged files. An interrupted download goes on where it
    stopped. A folder is only checked.

    \b
    aios model pull sentence-transformers/all-MiniLM-L6-v2
    aios model pull ./my-model --json
    """
    from compute.sdk.pretrained import open_pretrained

    with open_steps() as show:
        pretrained = open_pretrained(model, renew=True, on_progress=show)
    sizes = pretrained.architecture
    fields = {
        "id": pretrained.id,
        "kind": "decoder" if sizes.is_decoder else "encoder",
        "parameters": sizes.parameters,
        "context": sizes.context,
        "commit": pretrained.commit,
        "folder": str(pretrained.folder),
    }
    if current().is_json:
        emit_json({**fields, "files": pretrained.hashes})
    else:
        emit_fields(fields)
        say()
        print_table(("file", "sha256"), list(pretrained.hashes.items()))


def chat(
    model: PretrainedArgument,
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
) -> None:
    """Chat with a language model. Every machine gives the same answers.

    Without --message, each line of the input is a message. Ctrl-D ends the chat.

    \b
    aios model chat HuggingFaceTB/SmolLM2-135M-Instruct
    aios model chat ./my-model -m "Name three colours." --temperature 0.7 --seed 1 --json
    """
    from compute.sdk.pretrained import Assistant, TokenSampling, open_pretrained

    sampling = TokenSampling(temperature, top_p, seed)
    with open_steps() as show:
        pretrained = open_pretrained(model, on_progress=show)
        show("loading the model", 0)
        assistant = Assistant(pretrained)
    is_typed = message is None and sys.stdin.isatty()
    on_text = (lambda _: None) if current().is_json else say_piece
    history = [] if system is None else [{"role": "system", "content": system}]
    for text in _read_lines(is_typed) if message is None else [message]:
        asked = [*history, {"role": "user", "content": text}]
        try:
            answer = assistant.answer(asked, sampling, tokens_max, on_text)
        except Invalid as fault:
            if not is_typed:
                raise
            warn(f"not answered [{fault.code}]: {fault.message}")
            continue
        _end_answer(answer, tokens_max)
        history = [*asked, {"role": "assistant", "content": answer.text}]


def _read_lines(is_typed: bool) -> Iterator[str]:
    """The lines that are not blank. Raises Invalid(`text_malformed`)."""
    while True:
        if is_typed:
            say_piece("> ", is_aside=True)
        line = sys.stdin.buffer.readline(LINE_BYTES_MAX + 1)
        if len(line) > LINE_BYTES_MAX:
            raise Invalid("text_malformed", f"a line may have at most {LINE_BYTES_MAX} bytes")
        if not line:
            break
        if text := line.decode("utf-8-sig", "surrogateescape").strip():
            yield text
    if is_typed:
        warn()


def _end_answer(answer: "ChatAnswer", tokens_max: int) -> None:
    if current().is_json:
        emit_json(asdict(answer))
        return
    say()
    if not answer.is_complete:
        why = "see --max-tokens" if len(answer.tokens) == tokens_max else "the context is full"
        warn(f"the answer was cut after {len(answer.tokens)} tokens: {why}")
