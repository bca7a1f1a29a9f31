"""The tasks of batches and the formats of models. A task on a format is an engine.

Each names its class by an import path, so this module stays light. Another package registers a
`TaskEntry` or a `FormatEntry` as an entry point. docs/developers/extending.md has the steps.
"""

import logging
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from pkgutil import resolve_name
from typing import Any, Final, Literal

from p2p_aios.errors import Invalid
from p2p_aios.types.answers import Skill
from p2p_aios.types.engines import ENGINE_NAME, ENGINES_MAX, EngineId, ListedEngines
from p2p_aios.types.trainings import TRAINING_ENGINE

TASK_GROUP: Final = "aios.tasks"
FORMAT_GROUP: Final = "aios.formats"
VERSION_MAX: Final = 255
log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class TaskEntry:
    code: str
    """Its `compute.batch.task.RowTask`, as `package.module:Class`."""
    skill: Skill
    """What it asks of a model."""
    help: str
    """Of its command under `aios job run`."""
    version: int = 1
    """The newest. It must still run all earlier ones."""
    options: Literal["text", "decision", "none"] = "text"
    """Its command reads a table with a column of texts; or any table, with a threshold for the
    decision; or a file that needs no options."""
    endpoint: str = ""
    """Of OpenAI's Batch API, if it has one."""
    text_row: Callable[[str, str], dict[str, Any]] | None = None
    """Makes a row of a bare text and the name of its column, for `job.run`."""


@dataclass(frozen=True, slots=True)
class FormatEntry:
    code: str
    """Its `compute.answers.formats.OpenedModel`, as `package.module:Class`."""
    skills: tuple[Skill, ...]
    """It runs each task that asks for one of these."""
    version: int = 1
    """The newest. It must still run all earlier ones."""
    own_tasks: Mapping[str, str] = field(default_factory=dict)
    """Its own class for a task, if its models need other rows or give other columns."""
    takes_other_tasks: bool = True
    """False if its models can read only the rows of `own_tasks`."""

    def runs(self, name: str, task: TaskEntry) -> bool:
        return task.skill in self.skills and (self.takes_other_tasks or name in self.own_tasks)


_EMBED_HELP: Final = """Calculate a vector for each text of the column --text, or for each image.

A batch file of OpenAI for /v1/embeddings gives a row for each text, with its custom_id.

\b
aios job run embed texts.csv --text text --model OWNER/NAME -o vectors.parquet
aios job run embed texts.csv --text text --model model.onnx -o vectors.parquet
aios job run embed photos/ --model facebook/dinov2-small -o vectors.parquet
"""
_PREDICT_HELP: Final = """Predict the label of each row of a table, or of each image.

A pretrained classifier reads the column --text.

\b
aios job run predict texts.csv --model OWNER/NAME -o classes.csv
aios job run predict new.csv --model model -o predictions.csv
aios job run predict claims.csv --model model.onnx -o predictions.csv
aios job run predict photos/ --model leaves -o predictions.csv
"""
_CHAT_HELP: Final = """Answer each line of a batch file of OpenAI, also with a schema or tools.

\b
aios job run chat prompts.jsonl --model HuggingFaceTB/SmolLM2-135M-Instruct -o answers.jsonl
aios job run chat prompts.jsonl --model OWNER/NAME:Q4_K_M -o answers.jsonl
"""
_RERANK_HELP: Final = """Score how well the document of each row fits its query.

The columns are `query` and `document`. --text names another column for the documents.

\b
aios job run rerank pairs.csv --model cross-encoder/ms-marco-MiniLM-L6-v2 -o scores.csv
"""

TASKS: Final = {
    "embed": TaskEntry(
        "compute.batch.tasks.embed:EmbedTask",
        Skill.EMBED,
        _EMBED_HELP,
        version=5,
        endpoint="/v1/embeddings",
        text_row=lambda text, column: {column: text},
    ),
    "predict": TaskEntry(
        "compute.batch.tasks.predict:PredictTask",
        Skill.CLASSIFY,
        _PREDICT_HELP,
        version=4,
        options="decision",
    ),
    "chat": TaskEntry(
        "compute.batch.tasks.chat:ChatTask",
        Skill.CHAT,
        _CHAT_HELP,
        version=5,
        options="none",
        endpoint="/v1/chat/completions",
        text_row=lambda text, _: {"messages": [{"role": "user", "content": text}]},
    ),
    "rerank": TaskEntry(
        "compute.batch.tasks.rerank:RerankTask", Skill.RERANK, _RERANK_HELP, version=4
    ),
}
FORMATS: Final = {
    "trained": FormatEntry(
        "compute.formats.trained.model:TrainedFolder",
        (Skill.EMBED, Skill.CLASSIFY, Skill.CHAT),
        version=2,
        own_tasks={"predict": "compute.formats.trained.predicting:TrainedPredictTask"},
    ),
    "onnx": FormatEntry(
        "compute.formats.onnx.model:OnnxModel",
        (Skill.EMBED, Skill.CLASSIFY, Skill.RERANK),
        version=2,
        own_tasks={
            "embed": "compute.formats.onnx.encoders.tasks:EncoderGraphTask",
            "predict": "compute.formats.onnx.predicting:GraphPredictTask",
            "rerank": "compute.formats.onnx.encoders.tasks:EncoderGraphTask",
        },
        takes_other_tasks=False,
    ),
    "transformers": FormatEntry(
        "compute.formats.transformers.model:TransformersModel",
        (Skill.EMBED, Skill.CLASSIFY, Skill.CHAT, Skill.RERANK),
        version=4,
    ),
    "folder": FormatEntry(
        "compute.formats.transformers.folder:FolderModel",
        (Skill.EMBED, Skill.CLASSIFY, Skill.CHAT, Skill.RERANK),
        version=4,
    ),
    "gguf": FormatEntry("compute.formats.transformers.gguf:GgufModel", (Skill.CHAT,), version=5),
}
DEFAULT_FORMAT: Final = "transformers"
"""It gets the names that no format recognizes, because they may be those of Hugging Face."""
TRANSFORMER_FORMATS: Final = (DEFAULT_FORMAT, "gguf")
"""Their models are pretrained bases, and their versions are those of the exact pass."""


def list_engines() -> ListedEngines:
    """List what this program can run, for the chain. If they are too many, those of AIOS stay."""
    formats = list_formats()
    engines = [
        EngineId(f"{task_name}/{format_name}", task.version, format.version)
        for task_name, task in list_tasks().items()
        for format_name, format in formats.items()
        if format.runs(task_name, task)
    ]
    engines.sort(key=lambda engine: engine.task not in TASKS or engine.format not in FORMATS)
    engines.insert(0, TRAINING_ENGINE)
    for engine in engines[ENGINES_MAX:]:
        log.warning("%s is not offered: the chain takes %d engines", engine.name, ENGINES_MAX)
    return tuple(sorted(engines[:ENGINES_MAX]))


def list_tasks() -> dict[str, TaskEntry]:
    """List the tasks of AIOS and of other packages. A broken one is logged and left out."""
    return _list_entries(TASKS, TASK_GROUP, TaskEntry)


def list_formats() -> dict[str, FormatEntry]:
    """List the formats, as `list_tasks` does."""
    return _list_entries(FORMATS, FORMAT_GROUP, FormatEntry)


def find_task(name: str) -> TaskEntry:
    """Find a task by its name. Raises Invalid: `unknown_engine`, `plugin_broken`."""
    return TASKS.get(name) or _load_entry(TASK_GROUP, name, TaskEntry)


def find_format(name: str) -> FormatEntry:
    """Find a format by its name. Raises as `find_task`."""
    return FORMATS.get(name) or _load_entry(FORMAT_GROUP, name, FormatEntry)


def require_engine(engine: EngineId) -> None:
    """Refuse an engine that this program lacks. Raises as `find_task`."""
    task, format = find_task(engine.task), find_format(engine.format)
    newest = EngineId(engine.name, task.version, format.version)
    if not format.runs(engine.task, task) or not newest.covers(engine):
        why = f"the engine {engine.title} needs a newer AIOS, or a newer package; update this one"
        raise Invalid("unknown_engine", why)


def load_code(path: str) -> Any:
    """Import what an entry names. Raises Invalid(`plugin_broken`)."""
    try:
        code = resolve_name(path)
    except Exception as error:  # The code of another package can fail in any way.
        if path.startswith("compute."):
            raise  # A validator must not take its own defect for unfit work.
        raise Invalid("plugin_broken", f"{path} does not load: {error!r}") from error
    if lacking := sorted(getattr(code, "__abstractmethods__", ())):
        raise Invalid("plugin_broken", f"{path} lacks the methods {', '.join(lacking)}")
    return code


def _list_entries[Entry: (TaskEntry, FormatEntry)](
    own: Mapping[str, Entry], group: str, kind: type[Entry]
) -> dict[str, Entry]:
    entries = dict(own)
    for name in sorted({name for name, _ in _registered(group)} - own.keys()):
        try:
            entries[name] = _load_entry(group, name, kind)
        except Invalid as fault:
            log.warning("%r of %s is left out: %s", name, group, fault.message)
    return entries


def _load_entry[Entry: (TaskEntry, FormatEntry)](group: str, name: str, kind: type[Entry]) -> Entry:
    paths = sorted({path for own, path in _registered(group) if own == name})
    if not paths:
        what = "task" if group == TASK_GROUP else "model format"
        why = f"the {what} {name!r} is unknown here; install its package, or update AIOS"
        raise Invalid("unknown_engine", why)
    if len(paths) > 1:
        why = f"{' and '.join(paths)} have the same name; remove one package"
    elif not ENGINE_NAME.fullmatch(f"{name}/{name}"):
        why = "its name must be a small letter and up to 19 small letters, digits or hyphens"
    elif isinstance(entry := load_code(paths[0]), kind) and 1 <= entry.version <= VERSION_MAX:
        return entry
    else:
        why = f"{paths[0]} must be a {kind.__name__} with a version from 1 to {VERSION_MAX}"
    raise Invalid("plugin_broken", why)


def _registered(group: str) -> list[tuple[str, str]]:
    from importlib.metadata import entry_points

    return [(point.name, point.value) for point in entry_points(group=group)]
