"""Calculates a vector for each text or image, of a table or of OpenAI's `embedding_requests`.

A row is `{"text": …}` or `{"pixels": …}`, and its result the vector, as little-endian float32.
The skill needs the `width` of its vectors.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Final

from compute.answers.skills import PIXELS, Json, read_text
from compute.batch.blocks import Questions, gather_rows
from compute.batch.columns import ResultColumns, VectorColumns, float_result
from compute.batch.embedding_requests import EmbeddingRequests, has_requests
from compute.batch.encoder_task import EncoderTask
from compute.batch.parts import RowResult
from compute.batch.record import ReadingOptions, RequestReader
from compute.batch.task import BYTES_PER_TOKEN
from p2p_aios.errors import Invalid

LAST_TOKEN_SINCE: Final = 5


class EmbedTask(EncoderTask):
    """Version 5 adds only the pooling of the last token."""

    def load(self) -> None:
        if self.model.pools_last and self.version < LAST_TOKEN_SINCE:
            raise Invalid(
                "job_inputs", f"this pooling needs version {LAST_TOKEN_SINCE} of the task"
            )
        super().load()

    def estimate_work(self, row: bytes) -> int:
        if (rule := self.model.embedding) and self.model.pools_last:
            tokens = min(1 + len(row) // BYTES_PER_TOKEN, rule.tokens)
            if estimate := getattr(self.skill, "estimate_work", None):
                return int(estimate(tokens))
        return super().estimate_work(row)

    def read(self, path: Path, options: ReadingOptions, notes: list[str]) -> Questions:
        if requests := self._find_requests(path, options):
            return gather_rows(requests.read(notes))
        table = self.open_input(path, options, notes)
        if self.model.image is not None:
            crop = self.model.read_crop() if self.request_reader >= RequestReader.FOURTH else None
            return table.read_images(crop or self.model.image, PIXELS)
        return table.read_text("embed", "embedded")

    def calculate(self, rows: Sequence[Json]) -> list[RowResult]:
        outputs = self.ask(rows if self.model.image else [read_text(row) for row in rows])
        return [float_result(own["embedding"], own.get("is_cut", False)) for own in outputs]

    def columns(self, _options: ReadingOptions) -> ResultColumns:
        return VectorColumns("embedding", self.skill.width)

    def complete_options(self, path: Path, options: ReadingOptions) -> ReadingOptions:
        requests = self._find_requests(path, options)
        return replace(options, keep=requests.choose_kept()) if requests else options

    def list_responses(self, source: Path, lines: Iterator[Json]) -> Iterator[Json]:
        requests = EmbeddingRequests(
            source, ReadingOptions(), self.skill.width, self.request_reader
        )
        return requests.list_responses(lines, self._count_tokens)

    def _find_requests(self, path: Path, options: ReadingOptions) -> EmbeddingRequests | None:
        if self.model.image is not None or not has_requests(path, options):
            return None
        return EmbeddingRequests(path, options, self.skill.width, self.request_reader)

    def _count_tokens(self, text: str) -> int:
        """A model has no tokens unless it has a rule of pooling, or its skill counts them."""
        if count := getattr(self.skill, "count_tokens", None):
            return int(count(text))
        rule = self.model.embedding
        return len(self.skill.encode(text, rule)[0]) if rule else 0
