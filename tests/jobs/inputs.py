"""Tiny models and files for jobs, and the commands that use them in public."""

import json
from contextlib import chdir
from pathlib import Path
from random import Random

import pyarrow.csv

from tests.compute.batch.local_runs import ACTING, write_chats
from tests.compute.export.training import TEST
from tests.compute.pretrained.headed import write_classifier, write_reranker
from tests.compute.pretrained.tiny import BERT, QWEN3, write_pretrained

EMBED = (
    "job",
    "run",
    "embed",
    "texts.csv",
    "--text",
    "text",
    "--model",
    "encoder",
    "--keep",
    "id",
    "--public",
)
PREDICT = ("job", "run", "predict", "new.csv", "--model", "model", "--public")
CHAT = ("job", "run", "chat", "prompts.jsonl", "--model", "decoder", "--public")
ACT = ("job", "run", "chat", "acting.jsonl", "--model", "qwen", "--public")
CLASSIFY = ("job", "run", "predict", "texts.csv", "--model", "classifier", "--public")
RERANK = (
    "job",
    "run",
    "rerank",
    "pairs.csv",
    "--model",
    "reranker",
    "--text",
    "passage",
    "--public",
)
TRAIN = ("job", "run", "train", "houses.csv", "--label", "price", "--public")


def by_default(command):
    """Leave the choice of readers out of a command, which makes its job confidential."""
    return tuple(word for word in command if word != "--public")


def write_inputs(root):
    """Write all files and pretrained models into a folder. Returns the folders of the models."""
    with chdir(root):
        _write_batches()
    _write_trainings(root)
    return (
        write_pretrained(root / "encoder", BERT),
        write_pretrained(root / "decoder"),
        write_pretrained(root / "qwen", QWEN3 | {"max_position_embeddings": 2048}),
        write_classifier(root / "classifier"),
        write_reranker(root / "reranker"),
    )


def _write_batches():
    texts = ["", "long " * 200, *(f"text {number}" for number in range(10))]
    pyarrow.csv.write_csv(pyarrow.table({"id": range(12), "text": texts}), "texts.csv")
    pyarrow.csv.write_csv(TEST, "new.csv")
    with open("prompts.jsonl", "w") as file:
        for text in "abc":
            body = {"messages": [{"role": "user", "content": text}], "max_tokens": 3}
            line = {"custom_id": text, "method": "POST", "url": "/v1/chat/completions"}
            print(json.dumps(line | {"body": body}), file=file)
        print("no JSON", file=file)
    write_chats(Path("acting.jsonl"), *ACTING.values())
    Path("pairs.csv").write_text("query,passage\na,abba\na,xyz\nb,\n")


def _write_trainings(folder):
    chance, lines = Random(1), ["area,rooms,price"]
    for _ in range(200):
        area, rooms = chance.uniform(30, 200), chance.randint(1, 7)
        lines.append(f"{area:.1f},{rooms},{3 * area + 9 * rooms + chance.gauss(0, 60):.1f}")
    (folder / "houses.csv").write_text("\n".join(lines))
    tickets = (f"{word} {number},{word}\n" for number in range(40) for word in ("card", "loan"))
    (folder / "tickets.csv").write_text("text,topic\n" + "".join(tickets))
