"""Answers the chats of a batch file of OpenAI, and writes its `BatchRequestOutput`.

A row has the arguments of the skill, and a `seed` or else 0. Its result is the output of the skill,
as canonical JSON. The versions are those of answers: 3 brings schemas and tools, 4 their wider
grammars, and 5 thoughts and more samplers.
"""

import json
import logging
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import asdict, dataclass
from functools import cached_property
from hashlib import sha256
from itertools import islice
from operator import index
from pathlib import Path
from typing import Any, BinaryIO, Final

from compute.answers.api import (
    CALLS_MAX,
    THOUGHT,
    THOUGHT_TOKENS,
    Engine,
    Narrowing,
    chat_arguments,
    chat_completion,
    describe_narrowings,
    tools_remark,
    with_usual_messages,
)
from compute.answers.chat import ChatSkill
from compute.answers.drafts.api import check_draft, open_draft
from compute.answers.skills import (
    NUMBER_MAX,
    SEED,
    Json,
    ReadQuestion,
    canonical,
    encode_input,
    parse_object,
    read_number,
)
from compute.batch.blocks import (
    InputRow,
    Questions,
    RowError,
    SingleQuestions,
    gather_rows,
)
from compute.batch.parts import RowResult
from compute.batch.record import ReadingOptions, RequestReader
from compute.batch.requests import read_body, read_requests
from compute.batch.task import BYTES_PER_TOKEN, FRAME_BYTES, RowTask
from compute.batch.writing import AnsweredBlocks, WrittenOutput, find_error
from compute.exact.transformer.architecture import TERMS_MAX, Architecture
from compute.models.overtime import check_overtime
from p2p_aios.errors import AiosError, Invalid, Trait, Unavailable
from p2p_aios.progress import OnStep
from p2p_aios.types.answers import ModelQuestion, Skill

URL: Final = "/v1/chat/completions"
PART_CHATS_MAX: Final = 1024
_FINISH_REASONS: Final = ("stop", "length", "tool_calls")
_TOOLS_SINCE: Final = 3
_DECODING_COST: Final = 3
"""A token of an answer takes as long as so many of a prompt."""
_BYTE_PERCENT: Final = 250
"""The time to fetch a byte of weights or of a cache, against that of a multiplication."""
_GRAMMAR_PERCENT: Final = 120
"""The time of a token that follows a schema, against that of a free one."""
_WORK_MAX: Final = 1 << 54
"""Ten days. So the sums over a block of rows fit into 64 bits."""
_TOKEN_BYTES: Final = 64
_LOGPROB_BYTES: Final = 256
_CALL_BYTES: Final = 160
"""The frame of a tool call, with the longest name."""
log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class ChatRow:
    question: bytes
    """What a worker gets."""
    tools_unused: str
    """A sentence, if the request offers tools that the model does not get."""
    narrowings: frozenset[Narrowing]
    """What its schemas allow, but the model cannot write."""


class ChatTask(RowTask):
    suffixes = (".jsonl",)
    _draft: str | None = None

    @property
    def answers(self) -> int:
        return self.version

    @property
    def rows_together(self) -> int:
        return 8

    @property
    def knows_work(self) -> bool:
        return self.model.format == "gguf"

    @property
    def base_bytes(self) -> int:
        return int(self.skill.pretrained.weights_bytes) if self.knows_work else super().base_bytes

    @property
    def loading_bytes(self) -> int:
        return 0 if self.skill.is_in_memory else self.base_bytes

    def takes_rows(self, count: int) -> bool:
        return count <= PART_CHATS_MAX and super().takes_rows(count)

    def read(self, path: Path, options: ReadingOptions, notes: list[str]) -> Questions:
        return gather_rows(self._read_lines(path, options, notes))

    def _read_lines(self, path: Path, options: ReadingOptions, notes: list[str]) -> SingleQuestions:
        """Read the requests. Each keeps its `custom_id`, and the remarks of its `ChatRow`."""
        remarks, narrowed = Counter[str](), Counter[str]()
        _ = self.skill  # Its fault is not that of a row.
        for chat, name in read_requests(path, self._read_request, options.table, notes):
            if isinstance(chat, Invalid):
                yield RowError(chat.code, chat.message), (name, "", ())
            else:
                remarks[chat.tools_unused] += 1
                narrowed[describe_narrowings(chat.narrowings)] += 1
                yield chat.question, (name, chat.tools_unused, chat.narrowings)
        del remarks[""], narrowed[""]
        notes += [f"rows with unused tools: {rows:,}. {why}" for why, rows in remarks.items()]
        if narrowed:
            ((why, _),) = narrowed.most_common(1)
            notes.append(f"rows with a narrowed schema: {narrowed.total():,}. {why}")

    def estimate_work(self, row: bytes) -> int:
        arguments, base = json.loads(row), self.model.base
        if self.knows_work:
            sizes = self.skill.pretrained.architecture
            prompt = self.skill.count_tokens(arguments)
            answer = min(self._answer_tokens(arguments), sizes.context - prompt)
            return estimate_gguf_work(sizes, self.base_bytes, prompt, answer)
        decoding = _DECODING_COST * self._answer_tokens(arguments)
        if "schema" in arguments or "tools" in arguments:
            decoding = decoding * _GRAMMAR_PERCENT // 100
        tokens = 1 + len(row) // BYTES_PER_TOKEN + decoding
        if base is None:
            return super().estimate_work(row)
        return tokens * (base.parameters - self.model.idle_parameters)

    def estimate_result_bytes(self, row: bytes) -> int:
        arguments = json.loads(row)
        listed = 0 if arguments.get("logprobs") is None else 1 + int(arguments["logprobs"])
        frames = 2 * FRAME_BYTES + (CALLS_MAX * _CALL_BYTES if "tools" in arguments else 0)
        frames += FRAME_BYTES if self.version >= 5 else 0  # For the fields of a thought.
        return self._answer_tokens(arguments) * (_TOKEN_BYTES + listed * _LOGPROB_BYTES) + frames

    def check_draft(self, name: str, on_progress: OnStep) -> None:
        check_draft(open_draft(name, on_progress), [self.skill.pretrained])

    def offer_draft(self, name: str | None) -> None:
        if name != self._draft:
            self.unload()
            vars(self)["_draft"] = name

    def load(self) -> None:
        _ = self.skill, self._engine

    def unload(self) -> None:
        vars(self).pop("_engine", None)

    def answer(self, rows: Sequence[bytes]) -> list[RowResult]:
        """If the shared weights prove damaged, all rows are calculated again with new ones."""
        try:
            return self._answer(rows)
        except Unavailable as fault:
            if not fault.has(Trait.AGAIN):
                raise
        self.unload()
        return self._answer(rows)

    def _answer(self, rows: Sequence[bytes]) -> list[RowResult]:
        results: dict[int, RowResult] = {}
        waiting, running = enumerate(rows), set[int]()
        try:
            while len(results) < len(rows):
                check_overtime()
                added = {}
                for number, row in islice(waiting, self.rows_together - len(running)):
                    try:
                        added[number] = self._question(row)
                    except Invalid:  # Which fault comes first depends on how deep Python can parse.
                        results[number] = RowResult(error="question_malformed")
                running |= added.keys()
                for number, step in self._engine.step(added).items():
                    if step.is_unavailable:  # Another machine would have a result.
                        step.require()
                    elif step.fault is not None:
                        results[number] = RowResult(error=step.fault[0])
                    elif step.output is not None:
                        results[number] = RowResult(canonical(step.output))
                running = {number for number in running if number not in results}
        finally:
            self._engine.step({}, running)
        return [results[number] for number in range(len(rows))]

    def is_sound(self, value: bytes) -> bool:
        return write_response(value, "", "") is not None

    def check_options(self, options: ReadingOptions) -> None:
        if options.keep:
            raise Invalid("table_option_wrong", "chats have no columns to keep; use `custom_id`")

    def write(
        self, file: BinaryIO, _suffix: str, _options: ReadingOptions, blocks: AnsweredBlocks
    ) -> WrittenOutput:
        written, title = WrittenOutput(), self.model.output_name
        for row, result in _pair_rows(blocks):
            id = sha256(b"%d %s" % (row.number, row.question or b"")).hexdigest()[:32]
            response = None if result.error else write_response(result.value, id, title)
            error = row.error or find_error(result, response is not None)
            written.count(1, {0: error} if error else {}, result.is_cut)
            custom_id, tools_unused, narrowings = row.kept
            # An output of release 0.13.0 has no remark, and must still be verified.
            if response and tools_unused and self.version >= _TOOLS_SINCE:
                response["body"]["tools_unused"] = tools_unused
            narrowed = response and describe_narrowings(narrowings, json.loads(result.value))
            if response and narrowed and self.request_reader > RequestReader.FIRST:
                response["body"]["schema_narrowed"] = narrowed
            line = {"id": f"batch_req_{id}", "custom_id": custom_id, "response": response}
            file.write(json.dumps(line | {"error": error and asdict(error)}).encode() + b"\n")
        return written

    def rebuild_result(self, entry: Any, _suffix: str) -> RowResult:
        line = json.loads(entry)
        if line["error"]:
            return RowResult(error=str(line["error"]["code"]))
        return RowResult(read_response(line["response"]))

    @cached_property
    def _engine(self) -> Engine:
        draft = None
        if self._draft is not None:
            try:
                draft = open_draft(self._draft)
            except (AiosError, OSError) as fault:  # Not every machine of a worker may have it.
                log.warning("the draft model is left out: %s", fault)
        return Engine(self.model, draft=draft)

    def _answer_tokens(self, arguments: Json) -> int:
        most = self.skill.context if self.knows_work else TERMS_MAX
        return min(int(arguments.get("max_tokens") or 256), most)

    def _question(self, row: bytes) -> ModelQuestion:
        arguments = parse_object(row, "a row")
        seed = read_number(arguments, "seed", SEED) or 0
        input = canonical(self.skill.read(arguments))
        return ModelQuestion(Skill.CHAT, input, seed, version=self.version)

    def _read_request(self, request: Json) -> ChatRow:
        """Raises Invalid if a hub of this version would refuse the request."""
        body = read_body(request, URL)
        if self.request_reader > RequestReader.FIRST:
            body = with_usual_messages(body)
        return _read_body(self.skill, body, self.version)


def estimate_gguf_work(sizes: Architecture, weights_bytes: int, prompt: int, answer: int) -> int:
    """Estimate a chat of so many tokens on a slow core, in the unit of `RowTask.estimate_work`.

    A prompt multiplies in blocks, at twice the usual speed. Each token of an answer waits for its
    active weights and for its cache. Every token attends to all before it.
    """
    attention = sizes.layers * sizes.heads * sizes.head_width * (prompt + answer) ** 2
    active = sizes.parameters - sizes.idle_parameters
    active_bytes = weights_bytes * active // sizes.parameters
    fetched = answer * (active_bytes + sizes.token_bytes * (prompt + answer // 2))
    work = prompt * active // 2 + attention + fetched * _BYTE_PERCENT // 100
    return min(work, _WORK_MAX)


def write_response(value: bytes, id: str, model: str) -> Json | None:
    """Write the value of a result as OpenAI does. None if it is no answer."""
    try:
        if not _is_answer(output := parse_object(value, "it")):
            return None
        body = chat_completion(output, f"chatcmpl-{id}", model)
        response = {"status_code": 200, "request_id": f"req_{id}", "body": body}
        return response if read_response(response) == value else None
    except Exception:  # noqa: BLE001  # boundary: the value is any bytes of a worker
        return None


def _is_answer(output: Json) -> bool:
    """Tell whether each field has its type, before anything is summed or written."""
    calls, tokens = output.get("tool_calls", []), output.get("logprobs", [])
    return (
        isinstance(output["text"], str)
        and isinstance(output.get(THOUGHT, ""), str)
        and _is_count(output.get(THOUGHT_TOKENS, 0))
        and output["finish_reason"] in _FINISH_REASONS
        and all(_is_count(output[name]) for name in ("input_tokens", "output_tokens"))
        and all(isinstance(call[name], str) for call in calls for name in ("name", "arguments"))
        and isinstance(tokens, list)
        and all(_is_token(token, has_others=True) for token in tokens)
    )


def _is_token(entry: Any, *, has_others: bool = False) -> bool:
    match entry:
        case {"token": str(), "bytes": list(spelled), "logprob": int() | float() | None, **rest}:
            if not all(map(_is_count, spelled)):
                return False
            if not has_others:
                return not rest
            others = rest.pop("top_logprobs", None)
            return not rest and isinstance(others, list) and all(map(_is_token, others))
    return False


def _is_count(value: Any) -> bool:
    return type(value) is int and 0 <= value <= NUMBER_MAX


def read_response(response: Json) -> bytes:
    """Undo `write_response`. Raises Invalid, LookupError, TypeError, ValueError."""
    choice, usage = response["body"]["choices"][0], response["body"]["usage"]
    message = choice["message"]
    output: Json = {
        "text": str(message["content"] or ""),
        "finish_reason": str(choice["finish_reason"]),
        "input_tokens": index(usage["prompt_tokens"]),
        "output_tokens": index(usage["completion_tokens"]),
    }
    if THOUGHT in message:
        output[THOUGHT] = str(message[THOUGHT])
        output[THOUGHT_TOKENS] = index(usage["completion_tokens_details"][THOUGHT_TOKENS])
    if "tool_calls" in message:
        functions = [call["function"] for call in message["tool_calls"]]
        output["tool_calls"] = [
            {"name": str(function["name"]), "arguments": str(function["arguments"])}
            for function in functions
        ]
    logprobs = choice["logprobs"]
    return canonical(output | ({"logprobs": logprobs["content"]} if logprobs else {}))


def _pair_rows(blocks: AnsweredBlocks) -> Iterator[tuple[InputRow, RowResult]]:
    first = 1
    for block, results in blocks:
        own = iter(results)
        yield from ((row, RowResult() if row.error else next(own)) for row in block.rows(first))
        first += len(block)


def _read_body(skill: ChatSkill, body: Json, version: int) -> ChatRow:
    arguments = chat_arguments(body, version)
    read = skill.read(arguments)
    question = encode_input(read | {"seed": arguments.get("seed", 0)}, skill.input_bytes_max)
    # This finds a prompt that is too long, and a schema that gives no grammar.
    skill.begin(ReadQuestion(ModelQuestion(Skill.CHAT, question, version=version), read))
    remark = tools_remark(body, takes_functions="tools" in read).get("tools_unused", "")
    return ChatRow(question, remark, skill.list_narrowings(version, read))
