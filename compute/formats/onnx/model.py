"""A model in an ONNX file.

Its blobs are a `GraphDocument` and the canonical graph, and its settings are `RowTerms`. A model
that is opened runs in this process, and one that is loaded in the sandbox.

Each command that takes a model asks `recognizes`, so most code is imported only where it runs.
"""

import os
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import cached_property, partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, Self, cast

from compute.answers.api import AGENT_FORMAT, ModelUse, OpenedModel
from compute.answers.skills import Json, ModelSkill
from compute.exact.graph.form import COST_MAX, Cost, Graph, Tensor
from compute.features.api import inputs_of
from compute.formats.onnx.document import (
    ROW_BYTES_MAX,
    ROW_WORK_MIN,
    VERSION,
    GraphDocument,
    GraphEncoder,
    RowTerms,
    encode_document,
    read_document,
    read_terms,
)
from compute.formats.onnx.foreign import refuse_foreign
from p2p_aios.codec import schema
from p2p_aios.errors import Invalid, require
from p2p_aios.types.answers import Skill
from p2p_aios.types.batches import PART_BYTES_MAX
from p2p_aios.types.engines import EngineSpec
from p2p_aios.types.pretrained import AllowedBases

if TYPE_CHECKING:
    from compute.exact.graph.program import Outcome, Program
    from compute.formats.onnx.companions import Companions
    from compute.formats.onnx.published import PublishedGraph
    from compute.formats.onnx.sandboxed import SandboxedProgram
    from p2p_aios.tables.reader import TablePurpose

PART_WORK_MAX: Final = 1 << 41
"""Rows × their ceiling. It takes one core about two minutes."""
CELL_WORK: Final = 200_000
"""Carrying one cell or output of a row that runs alone, which no ceiling stops."""
_FORMER: Final = (
    "this began with AIOS 0.14, whose results for this model can be wrong, and keeps them; "
    "for the corrected ones, choose another output, or register a new agent"
)
_IN_FOLDER: Final = ("model.onnx", "onnx/model.onnx")


@dataclass(frozen=True, kw_only=True, eq=False)
class OnnxModel(OpenedModel):
    document: GraphDocument = field(repr=False)
    terms: RowTerms
    graph: Graph | None = field(default=None, repr=False)
    beside: "Companions | None" = field(default=None, repr=False)
    """Only a model that was opened has these two."""
    graph_version: int = 1
    """The oldest version of the format that has the operators of that graph."""
    former: "Callable[[], OnnxModel] | None" = field(default=None, repr=False)
    """Makes what an earlier release made of the same files, if that differs."""
    refit: "Callable[[OnnxModel], OnnxModel] | None" = field(default=None, repr=False)
    """Fits that to the same input as this model."""
    is_plain: bool = True
    """Whether an agent also gives the outputs of an encoder as they are."""

    runs_as_opened = True

    @classmethod
    def recognizes(cls, name: str) -> bool:
        path = Path(name)
        if os.path.isdir(name):
            return _find_file(path) is not None and not _is_of_transformers(path)
        return path.suffix.lower() == ".onnx"

    @classmethod
    def is_published(cls, name: str, use: ModelUse, /) -> bool:
        from compute.formats.onnx.published import has_graph

        return has_graph(name, use)

    @classmethod
    def check_name(cls, name: str) -> None:
        with suppress(OSError):
            refuse_foreign(Path(name))

    @classmethod
    def open(cls, name: str, use: ModelUse) -> Self:
        """Import it, perhaps after a download.

        Raises Invalid(`unknown_model`), and as `import_onnx`, `read_companions`, `make_encoder`
        and `fetch_graph`.
        """
        if use.recorded is None:
            return cls._find(name, use)
        for is_lenient in (True, False):
            model = cls._find(name, replace(use, is_lenient=is_lenient))
            own = model if use.recorded.blobs == model.cids else model.find_former()
            if own and use.recorded.blobs == own.cids:
                return own.with_terms(read_terms(use.recorded.settings, own.document))
        return model

    @classmethod
    def _find(cls, name: str, use: ModelUse) -> Self:
        from compute.formats.onnx.published import fetch_graph

        if file := _find_file(Path(name)):
            return cls._read(file, os.path.basename(os.path.abspath(name)), use)
        if (published := fetch_graph(name, use)) is None:
            raise Invalid("unknown_model", f"there is no file {name}")
        with published.naming_faults():
            model = cls._read(published.file, published.title, use, published)
        encoder = model.document.encoder
        if (
            encoder
            and encoder.pooling is not None
            and not (use.is_lenient or published.has_modules)
        ):
            # AIOS 0.15 has guessed this pooling, and its open batches go on.
            lenient = replace(use, is_lenient=True)
            model = model.with_fields(former=lambda: cls._find(name, lenient).with_fields(notes=()))
        return model.with_fields(notes=(published.note, *model.notes))

    @classmethod
    def _read(
        cls, file: Path, title: str, use: ModelUse, published: "PublishedGraph | None" = None
    ) -> Self:
        from compute.formats.onnx.companions import read_companions
        from compute.formats.onnx.encoders.choosing import EncoderFiles, fills_masks, make_encoder
        from compute.formats.onnx.importing import import_onnx
        from compute.formats.onnx.importing.corrections import correct_graph

        use.on_progress("reading the model", 0)
        # AIOS 0.14 has served the plain outputs of each local graph, so these stay.
        is_plain = use.skill is Skill.CLASSIFY or (use.skill is None and not published)
        imported = import_onnx(file, drops_head=not is_plain and fills_masks(file))
        beside = read_companions(file, imported, use.is_lenient)
        graph = imported.graph if beside.is_ours else correct_graph(imported)
        label = imported.metadata.get("label", "")
        model = cls._pack(graph, beside, title, label).with_fields(is_plain=is_plain)
        first = beside.first or beside
        differs = graph is not imported.graph or first.document != beside.document
        differs |= model.version > 1
        if use.skill is not Skill.CLASSIFY:
            find_original = published.find_original if published else lambda: None
            files = EncoderFiles(file, find_original, use.is_lenient)
            model = make_encoder(model, files, use.skill)
        if is_plain and model.graph_version == 1 and (differs or model.document.encoder):
            first = replace(first, notes=(_FORMER,) if differs else beside.notes)
            return model.with_fields(former=partial(cls._pack, imported.graph, first, title, label))
        return model

    @classmethod
    def _pack(cls, graph: Graph, beside: "Companions", title: str, label: str) -> Self:
        from compute.exact.graph.operators import find_oldest_version
        from compute.formats.onnx.canonical import encode_graph
        from compute.formats.onnx.layout import find_layout

        document = read_document(blob := encode_document(beside.document))
        graph_version = find_oldest_version(graph)
        version = max(beside.needed_version, graph_version)
        model = cls(
            title=title,
            format=AGENT_FORMAT,
            blobs=(blob, *encode_graph(graph)),
            version=version,
            graph_version=graph_version,
            image=beside.shaping,
            files=beside.files,
            label=label,
            notes=beside.notes,
            document=document,
            terms=RowTerms(*COST_MAX, ROW_BYTES_MAX, find_layout(document, ())),
            graph=graph,
            beside=beside,
        )
        return model.with_terms(model.terms)

    @classmethod
    def load(cls, spec: EngineSpec, blobs: tuple[bytes, ...], _: AllowedBases | None, /) -> Self:
        """Check document and settings. Only the sandbox reads the graph.

        Raises Invalid: `job_inputs`, `graph_malformed`.
        """
        if len(blobs) < 2 or spec.base is not None:
            raise Invalid("job_inputs", "the model needs a document and a graph, and no base")
        document = read_document(blobs[0])
        if document.encoder and spec.engine.format_version < VERSION:
            raise Invalid("graph_malformed", "an encoder needs version 2 of the format")
        terms = read_terms(spec.settings, document)
        return cls(blobs=blobs, document=document, terms=terms).with_terms(terms)

    def with_terms(self, terms: RowTerms) -> Self:
        cells = self.document.count_cells() + len(self.document.outputs)
        work = max(terms.work, ROW_WORK_MIN, CELL_WORK * cells)
        return self.with_fields(terms=terms, settings=schema.encode(terms), row_work=work)

    def with_encoder(self, encoder: GraphEncoder) -> Self:
        document = read_document(blob := encode_document(replace(self.document, encoder=encoder)))
        model = self.with_fields(document=document, blobs=(blob, *self.blobs[1:]))
        terms = replace(self.terms, result_bytes=4 * encoder.width)
        return model.with_terms(terms).with_fields(version=VERSION)

    def with_fields(self, **fields: Any) -> Self:
        model = replace(self, **fields)
        if "program" in vars(self):  # It takes any ceiling, and need not be loaded again.
            vars(model)["program"] = self.program
        return model

    def with_ceiling(self, ceiling: Cost) -> Self:
        return self.with_terms(replace(self.terms, **ceiling._asdict()))

    @property
    def companions(self) -> "Companions":
        beside = require(self.beside, "only who has opened a model reads files for it")
        return beside if self.version > 1 else beside.first or beside

    def find_former(self) -> Self | None:
        if self.former is None:
            return None
        try:
            former = self.former()
            return cast(Self, self.refit(former) if self.refit else former)
        except Invalid:  # AIOS 0.14 has refused the model, or this input.
            return None

    @property
    def table_purpose(self) -> "TablePurpose | None":
        features = self.beside.features if self.beside else None
        return inputs_of(features).purpose if features else None

    @cached_property
    def program(self) -> "Program | SandboxedProgram":
        """Raises as `Program` or `SandboxedProgram`."""
        if self.graph is None:
            from compute.formats.onnx.sandboxed import SandboxedProgram

            return SandboxedProgram(self.blobs[1:], self.version)
        from compute.exact.graph.known import checked_loops
        from compute.exact.graph.loading import check_graph
        from compute.exact.graph.program import Program

        check_graph(self.graph, self.version)
        return Program(self.graph, checked_loops())

    def run(self, feeds: Sequence[Tensor]) -> Iterator["Outcome"]:
        """Calculate rows under its ceiling, with the same outcomes here and in the sandbox."""
        from compute.formats.onnx.outcomes import bound_outcomes

        outcomes = self.program.run(feeds, self.terms.ceiling)
        return outcomes if self.graph is None else bound_outcomes(outcomes, self.terms.ceiling)

    def close(self) -> None:
        """End its sandbox, until it is used again."""
        if (program := vars(self).pop("program", None)) and self.graph is None:
            program.close()

    def takes_rows(self, count: int) -> bool:
        from compute.batch.api import FRAME_BYTES

        fits = count * (self.terms.result_bytes + FRAME_BYTES) <= PART_BYTES_MAX
        return fits and 0 < count * self.row_work <= PART_WORK_MAX

    def list_skills(self) -> list[ModelSkill]:
        from compute.formats.onnx.skill import make_skill

        if self.document.encoder is None:
            return [make_skill(self)]
        from compute.formats.onnx.encoders.skills import make_encoder_skill

        own = make_encoder_skill(self)
        return [make_skill(self), own] if self.is_plain else [own]

    def read_input(self, input: Json) -> list[Tensor]:
        """Check a question. Raises as `read_question`."""
        from compute.formats.onnx.questions import read_question

        return read_question(self.document, input)

    def answer(self, inputs: list[Json]) -> list[Json | Invalid]:
        """Answer questions. A bad one gets its error."""
        from compute.formats.onnx.questions import answer_questions

        return answer_questions(self, inputs)


def _find_file(path: Path) -> Path | None:
    return next(filter(os.path.isfile, [path, *(path / name for name in _IN_FOLDER)]), None)


def _is_of_transformers(folder: Path) -> bool:
    """Many folders of Hugging Face have both kinds of weights."""
    if not any(folder.glob("model.safetensors*")):
        return False
    from compute.pretrained.api import FAMILIES, read_settings

    try:
        return read_settings(folder / "config.json").get("model_type") in FAMILIES
    except Invalid:
        return False
