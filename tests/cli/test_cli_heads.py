"""Pretrained classifiers and rerankers: as agents, behind `/v1/rerank`, and on a table."""

import json
from pathlib import Path

import httpx
import pytest

from compute.answers.receipts import read_receipt
from p2p_aios.cli.agent import serving
from tests.compute.pretrained.headed import CLASSES, write_classifier, write_reranker
from tests.hub.serving import hub_in_thread

DOCUMENTS = ["a card", "", {"text": "a card"}, "long " * 50, "the weather"]
REQUEST = {"model": "ranker", "query": "lost card", "documents": DOCUMENTS}


@pytest.fixture
def url(run, tmp_path, monkeypatch):
    opened = []

    async def keep(agents, *_):
        opened.extend(agents)

    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(serving, "_run", keep)
    monkeypatch.setattr(serving, "log_to_stderr", lambda: None)
    write_classifier(Path("levels"))
    write_reranker(Path("ranker"))
    assert run("agent", "serve", "./levels", "./ranker", "--abstain-below", "0").code == 0
    with hub_in_thread(opened) as url:
        yield url


def verify(run, answer):
    Path("answer.json").write_text(json.dumps(answer))
    return run("verify", "answer", "answer.json", "--recompute")


def test_both_are_asked_and_recomputed(url, run):
    for question, shown in (
        (("levels", "a card"), "probabilities"),
        (("ranker", "-s", "query=a", "-s", "document=b"), "score"),
    ):
        asked = run("agent", "ask", *question, "--hub", url, "--receipt", shown)
        assert (shown in asked.out, "unsure" in asked.out) == (True, False)
        assert read_receipt(shown).claim.rules == 5
        assert "this answer again" in run("verify", "answer", shown, "--recompute").out
    assert "`query` and `document`" in run("agent", "ask", "ranker", "a", "--hub", url).err


def test_both_speak_the_other_protocols(url, run):
    pair, call = {"query": "a", "document": "b"}, {"jsonrpc": "2.0", "id": 1}
    headers = {"accept": "application/json, text/event-stream", "a2a-version": "1.0"}
    with httpx.Client(base_url=url, headers=headers) as client:
        tools = client.post("/mcp", json=call | {"method": "tools/list"}).json()["result"]["tools"]
        cases = ("levels", "a", {"text": "a"}), ("ranker", json.dumps(pair), pair)
        for tool, (name, text, arguments) in zip(tools, cases, strict=True):
            message = {"messageId": "1", "role": "ROLE_USER", "parts": [{"text": text}]}
            used = {"name": tool["name"], "arguments": arguments}
            chat = [{"role": "user", "content": text}]
            for path, body in (
                ("/v1/chat/completions", {"model": name, "messages": chat}),
                ("/v1/responses", {"model": name, "input": text}),
                ("/mcp", call | {"method": "tools/call", "params": used}),
                (f"/a2a/{name}", call | {"method": "SendMessage", "params": {"message": message}}),
            ):
                answer = client.post(path, json=body).json()
                assert verify(run, answer).code == 0, answer
        assert client.get("/").status_code == 200


def test_a_ranking_has_the_best_first(url, run):
    answer = httpx.post(f"{url}/v1/rerank", json=REQUEST).json()
    places = [(-result["relevance_score"], result["index"]) for result in answer["results"]]
    assert (places, len(places)) == (sorted(places), len(DOCUMENTS))
    (cut,) = [result for result in answer["results"] if result.get("is_cut")]
    assert (cut["index"], cut["document"]) == (3, {"text": DOCUMENTS[3]})
    options = {"top_n": 2, "return_documents": False, "rank_fields": None}
    short = httpx.post(f"{url}/v2/rerank", json=REQUEST | options).json()
    assert [result["index"] for result in short["results"]] == [index for _, index in places[:2]]
    assert not any("document" in result for result in short["results"])
    assert (verify(run, answer).code, verify(run, short).code) == (0, 0)


def test_limits_and_special_tokens_are_signed_and_recomputed(url, run):
    for options, tokens in (
        ({"max_tokens_per_doc": 4096, "truncate_prompt_tokens": -1}, 12),
        ({"max_tokens_per_doc": 2}, 6),
        ({"truncate_prompt_tokens": 7}, 7),
        ({"documents": ["[SEP]"]}, 5),
    ):
        request = REQUEST | {"query": "a", "documents": ["lost card"]} | options
        answer = httpx.post(f"{url}/v1/rerank", json=request).json()
        claim = answer["receipts"][0]["claim"]
        assert (answer["usage"]["total_tokens"], claim["version"]) == (tokens, 6)
        assert verify(run, answer).code == 0


def test_receipts_and_batches_of_a_former_id_still_verify(url, run):
    answer = httpx.post(f"{url}/v1/rerank", json=REQUEST).json()
    Path("answer.json").write_text(json.dumps(answer))
    Path("pairs.csv").write_text("query,document\na,b [SEP] c\n")
    batch = run("job", "run", "rerank", "pairs.csv", "--model", "ranker", "-o", "o.csv", "--local")
    assert (batch.code, "name of a special token" in batch.err) == (0, False)
    write_reranker(Path("bare"))
    Path("bare/modules.json").write_text('[{"type": "sentence_transformers.Transformer"}]')
    Path("bare/config_sentence_transformers.json").write_text(
        '{"activation_fn": "torch.nn.Identity"}'
    )
    assert answer["receipts"][0]["claim"]["base"]["id"][-64:] in run("model", "pull", "bare").out
    for checked in (
        ("answer", "answer.json", "--recompute"),
        ("job", "o.csv", "--input", "pairs.csv"),
    ):
        verified = run("verify", *checked, "--model", "bare")
        assert verified.code == 0, verified


def test_a_changed_ranking_is_found(url, run):
    answer = httpx.post(f"{url}/v1/rerank", json=REQUEST | {"top_n": 3}).json()
    other = httpx.post(f"{url}/v1/rerank", json=REQUEST | {"query": "Lost card"}).json()
    first, *rest = answer["results"]
    for lie in (
        {"results": [*rest, first]},
        {"results": rest, "top_n": 2},
        {"results": [first]},
        {"results": []},
        {"results": [first | {"relevance_score": 1}, *rest]},
        {"results": [first | {"index": rest[0]["index"]}, *rest]},
        {"results": [first | {"document": {"text": "another"}}, *rest]},
        {"receipts": [*answer["receipts"][:-1], other["receipts"][-1]]},
        {"top_n": "3"},
    ):
        checked = verify(run, answer | lie)
        assert (checked.code, "results" in checked.out + checked.err) == (1, True), lie


def test_a_wrong_parameter_is_named(url):
    with httpx.Client(base_url=url) as client:
        for wrong in (
            {"query": " "},
            {"query": "a" * 5000, "documents": ["a"] * 1000},
            {"documents": []},
            {"documents": ["a"] * 1001},
            {"documents": [{"text": "a", "title": "b"}]},
            {"top_n": -1},
            {"top_n": True},
            {"return_documents": 1},
            {"max_chunks_per_doc": 9},
            {"max_tokens_per_doc": -1},
            {"truncate_prompt_tokens": 2},
            {"model": None},
        ):
            error = client.post("/v1/rerank", json=REQUEST | wrong).json()["error"]
            assert error["param"] == next(iter(wrong))
        assert "cannot rerank" in client.post("/v1/rerank", json=REQUEST | {"model": "levels"}).text


def test_a_classifier_predicts_a_table_and_is_a_base(run, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write_classifier(Path("levels"))
    rows = [f"{word} {n},{word}\n" for n in range(30) for word in ("cat", "dog")]
    Path("rows.csv").write_text("".join(["text,pet\n", *rows]))
    assert json.loads(run("model", "pull", "levels", "--json").out)["classes"] == list(CLASSES)
    header, *lines = run("model", "predict", "levels", "rows.csv", "--keep", "pet").out.splitlines()
    assert (all(name in header for name in (*CLASSES, "pet")), len(lines)) == (True, len(rows))
    assert "takes no --last" in run("model", "predict", "levels", "rows.csv", "--last").err
    options = ("--base", "levels", "--text", "text", "--label", "pet", "--epochs", "1")
    trained = run("job", "run", "train", "rows.csv", *options, "--local", "-o", "pets")
    assert "own head and its classes are left out" in trained.err
    assert "dog" in run("model", "predict", "pets", "rows.csv").out
    assert run("model", "export", "pets", "--merged", "-o", "merged").code == 0
    assert "dog" in run("model", "predict", "merged", "rows.csv").out
