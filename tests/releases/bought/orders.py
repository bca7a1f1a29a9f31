"""The batches and trainings that are bought, with their rows and pretrained models."""

from pathlib import Path

import pyarrow as pa

from tests.compute.batch.local_runs import ACTING, chat_line, write_chats
from tests.compute.pretrained.headed import write_classifier, write_reranker
from tests.compute.pretrained.tiny import BERT, DINOV2, QWEN3, write_image_model, write_pretrained
from tests.compute.pretrained.tuning import chat, texts, write_lines
from tests.releases.trained.tables import people, write_csv
from tests.studies.pictures import write_farms

DECISION = "--positive yes --threshold 0.4"
BATCHES = {
    "predictions.csv": f"predict inputs/new.csv --model done/trees --keep town {DECISION}",
    "intents.jsonl": "predict inputs/texts.csv --model done/lora",
    "classes.csv": "predict inputs/texts.csv --model bases/classifier",
    "vectors.parquet": "embed inputs/texts.csv --model bases/encoder --keep intent",
    "images.jsonl": "embed inputs/photos --model bases/vision",
    "scores.csv": "rerank inputs/pairs.csv --model bases/reranker",
    "answers.jsonl": "chat inputs/prompts.jsonl --model bases/decoder",
    "calls.jsonl": "chat inputs/tools.jsonl --model bases/decoder",
}
"""By their outputs. Each sends five or six rows."""
IN_THREE_PARTS = "--part-rows 2 --price 50 --window 1200 --yes"
PEOPLE = "inputs/people.csv"
TRAININGS = {
    "trees": (PEOPLE, {"label": "approved", "model": "trees", "ignore": ("grade", "credit")}),
    "linear": (PEOPLE, {"label": "grade", "model": "linear", "ignore": ("approved", "credit")}),
    "mlp": (PEOPLE, {"label": "credit", "hidden": (8,), "epochs": 6}),
    "lora": ("inputs/tickets.csv", {"label": "intent", "base": "bases/encoder", "epochs": 2}),
    "assistant": ("inputs/chats.jsonl", {"base": "bases/decoder", "epochs": 2}),
}
"""Rows and options, by their folders. Only the SDK can divide such short trainings into parts."""
SEARCH = f"job run train {PEOPLE} --label credit --model trees --search 2 --window 1200 --yes"
SMALLER = {"intermediate_size": 12, "num_hidden_layers": 1}
"""A process remembers each base that it has opened, so these must not be those of other tests."""


def write_inputs() -> None:
    Path("inputs").mkdir()
    for name, count in ("people", 120), ("new", 6):
        rows = [{key: row[key] for key in row if key != "note"} for row in people(count, count)]
        write_csv(Path(f"inputs/{name}.csv"), rows)
    tickets = texts(60, 0).to_pylist()
    write_csv(Path("inputs/tickets.csv"), tickets)
    awkward = [{"text": text, "intent": "none"} for text in ("", "long " * 60)]
    write_csv(Path("inputs/texts.csv"), awkward + tickets[:4])
    pairs = [{"query": row["intent"], "document": row["text"]} for row in awkward + tickets[:4]]
    write_csv(Path("inputs/pairs.csv"), pairs)
    chats = [chat(row["text"], row["intent"]) for row in tickets[:40]]
    write_lines(Path("inputs/chats.jsonl"), pa.table({"messages": chats}))
    drawn = chat_line("drawn", temperature=0.8, seed=7)
    write_chats(Path("inputs/prompts.jsonl"), drawn, "no JSON", *map(chat_line, "abcd", "wxyz"))
    write_chats(Path("inputs/tools.jsonl"), drawn, *ACTING.values())
    write_farms(Path("inputs/photos"), count=2)


def write_bases() -> None:
    write_pretrained(Path("bases/encoder"), BERT | SMALLER)
    write_pretrained(Path("bases/decoder"), QWEN3 | SMALLER | {"max_position_embeddings": 2048})
    write_classifier(Path("bases/classifier"), **SMALLER)
    write_reranker(Path("bases/reranker"), **SMALLER)
    write_image_model(Path("bases/vision"), DINOV2 | {"num_hidden_layers": 1, "mlp_ratio": 1})
