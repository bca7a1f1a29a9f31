"""Fine-tunings without torch: rows of tokens, exact scores, prices, and who may use which base."""

import csv
import io
import json
import shutil
from dataclasses import replace
from functools import partial

import numpy as np
import pyarrow as pa
import pytest
import trio

from compute.contributor.data.task_rows import apply_features
from compute.exact.float32 import reference
from compute.exact.parameters import read_model, write_parameters
from compute.exact.quantize import ONE, quantize
from compute.exact.shard import Shard, make_shard, read_shard
from compute.exact.token_rows import CUT, have_flag, read_token_row
from compute.exact.transformer.decoder import Decoder, KeyValueCache
from compute.export.api import write_predictions
from compute.export.scoring import score_table
from compute.features.encoding import format_features, parse_features
from compute.features.transform import transform, transform_labelled
from compute.models.evaluate import evaluate, paid_rows
from compute.models.lora import family, scoring
from compute.models.lora.recipe import LoraRecipe
from compute.models.opening import family_of
from compute.planning.split import hold_back
from compute.planning.steps import plan_task
from compute.planning.taskfile import read_task
from compute.planning.wishes import TaskWishes
from compute.pretrained import bases
from compute.pretrained.bases import accept_bases, find_base, open_base
from compute.privacy.consent import Consent
from compute.sdk.learning import write_task
from compute.sdk.pretrained import Assistant
from compute.training.local import check_step
from compute.verify.panel import judge_round
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Invalid, Trait
from p2p_aios.types.learning_work import JudgeRound, judged_blobs
from p2p_aios.types.pretrained import AllowedBases
from p2p_aios.units import FIXED_ONE, ZERO_HASH
from tests.compute.contributor.test_own_rows import hold
from tests.compute.pretrained.tiny import BERT, END, change, write_pretrained
from tests.compute.pretrained.tuning import chat, chats, model_of, plan, texts, write_lines
from tests.pump.datasets import pump

pytestmark = pytest.mark.xdist_group("numba")


@pytest.fixture(scope="module")
def bert(tmp_path_factory):
    return write_pretrained(tmp_path_factory.mktemp("bert"), BERT)


@pytest.fixture(scope="module")
def llama(tmp_path_factory):
    return write_pretrained(tmp_path_factory.mktemp("llama"))


@pytest.fixture(params=["texts", "chats"])
def case(request, bert, llama):
    base, table = (bert, texts()) if request.param == "texts" else (llama, chats())
    return base, table, plan(base, table, lora_layers=1)


def test_only_the_answers_of_a_chat_count(llama):
    table = pa.table({"messages": [chat("Hi", "ok", "<|end|>", "no", "more")]})
    (cells,) = quantize(transform(plan(llama, chats()).features, table))
    row, coder = read_token_row(cells, 258), open_base(str(llama)).coder
    answers = row.tokens[row.answers].tolist()
    assert "".join(coder.decode_pieces(answers)) == "okno"
    assert (answers.count(END), row.tokens.tolist().count(END), len(answers)) == (2, 4, 6)


def test_cut_texts_are_counted(bert, llama):
    long = pa.table({"text": ["a" * 14, "a" * 15, "a" * 2_000_000], "intent": ["fees"] * 3})
    model = model_of(plan(bert, texts(), max_tokens=16))
    assert [batch.cut for batch in model.predict_batches(long)] == [2]
    write_predictions(model, long, out := io.BytesIO(), empty_rows=[1])
    rows = csv.DictReader(out.getvalue().decode().splitlines())
    assert [row["is_cut"] for row in rows] == ["false", "", "true"]
    assert score_table(model, long).notes == ("texts of 'text' that are cut after 16 tokens: 2",)
    table = pa.table({"messages": [chat("a", "b"), chat("a", "b" * 20), chat("a" * 20, "b")]})
    rows = transform_labelled(plan(llama, chats(), max_tokens=16).features, table)
    assert (have_flag(rows.x, CUT).tolist(), rows.unlabelled) == ([False, True], 1)


def test_a_malformed_chat_is_named_to_a_user_and_hidden_by_a_contributor(llama):
    features, good = plan(llama, chats()).features, json.dumps(chat("Hi", "ok"))
    table = pa.table({"messages": [good, '[{"role": "secret"}]', None, "secret", good]})
    with pytest.raises(Invalid, match="row 2, column 'messages': message 1 needs a role"):
        transform(features, table)
    for is_protected, rows in ((True, 4), (False, 2)):
        applied = apply_features(features, table, lambda *_: "here", is_protected=is_protected)
        assert (len(applied.data.y), applied.labelled, applied.unknown) == (rows, 4, 2)
        assert "secret" not in str(applied.notes)


@pytest.mark.parametrize("arithmetic", [1, 2])
def test_a_score_depends_on_no_batch_no_cache_and_no_kernels(case, arithmetic, monkeypatch):
    base, table, _ = case
    monkeypatch.setattr("compute.exact.transformer.VERSION", arithmetic)
    model, rows = model_of(plan(base, table, lora_layers=1)), table.num_rows
    family._scorer.cache_clear()
    whole = score_table(model, table).score
    assert score_table(model, table).score == whole
    assert score_table(replace(model, parameters=model.parameters // 2), table).score != whole
    family._scorer.cache_clear()
    monkeypatch.setattr("compute.exact.transformer.opening.checked_kernels", lambda: reference)
    monkeypatch.setattr(scoring, "STATE_BYTES_MAX", 0)
    alone = [score_table(model, table.slice(row, 1)).score for row in reversed(range(rows))]
    family._scorer.cache_clear()
    assert (sum(s.loss for s in alone), sum(s.correct for s in alone)) == (
        whole.loss,
        whole.correct,
    )
    losses = {1: {90: 1694161880, 40: 4118571486}, 2: {90: 1694161845, 40: 4118565256}}
    assert whole.loss == losses[arithmetic][rows]


def test_a_tuned_chat_is_the_same_with_a_cache_and_in_one_pass(llama):
    model, messages = model_of(plan(llama, chats())), chat("Hello")
    tuned, plain = Assistant(model), Assistant(llama)
    answer = tuned.answer(messages, tokens_max=8)
    assert tuned.check(messages, answer)
    assert not plain.check(messages, replace(answer, model=plain.pretrained.id))
    decoder = plain.pretrained.load(Decoder).adapted(
        model.family.recipe_of(LoraRecipe).factors(model.parameters)
    )
    sequences = [[1, 2, 3, 4, 5], [1, 2, 3, 9], [1, 2, 3, 4]]
    for tokens, states in zip(sequences, decoder.through(sequences, range(2)), strict=True):
        best = decoder.next_logits(tokens, KeyValueCache()).argmax(keepdims=True)
        assert np.array_equal(states, decoder.through([tokens], range(2))[0])
        assert decoder.judge(states[-1:], best)[1].all()
    with pytest.raises(Invalid, match="aios model chat"):
        model.predict(chats())


def test_any_cells_are_scored_and_only_paid_rows_count(case):
    _, _, planned = case
    spec, model = planned.task.model, model_of(planned)
    own = read_shard(planned.uploads[1], *spec.layers)
    cells = np.random.default_rng(0).integers(-(1 << 31), 1 << 31, own.features.shape, np.int32)
    cells[0] = 0
    with model.family.allowed():
        assert len(paid_rows(spec, own).labels) == len(own.labels)
        paid = paid_rows(spec, Shard(cells, own.labels))
        assert 1 < evaluate(spec, model.parameters, paid).rows < len(own.labels)


def test_a_long_shared_beginning_and_a_single_row_are_not_free(llama):
    planned = plan(llama, chats())
    long = pa.table({"messages": [chat("a" * 110, answer) for answer in "xy"]})
    rows, spec = make_shard(transform(planned.features, long), np.zeros(2, int)), planned.task.model
    with model_of(planned).family.allowed():
        paid = paid_rows(replace(spec, recipe=replace(spec.recipe, row_work=1)), rows)
        assert (len(paid.labels), paid.features.any()) == (1, False)
        assert min(family_of(spec).work(rows.features)[1]) > spec.recipe.row_work


def test_a_base_of_the_wrong_family_is_named(bert, llama):
    with pytest.raises(Invalid, match="an encoder cannot learn chats"):
        plan(bert, chats())
    with pytest.raises(Invalid, match="to learn classes, take an encoder"):
        plan(llama, texts())


def test_only_the_main_branch_of_an_allowed_owner_is_downloaded(bert, tmp_path, monkeypatch):
    asked, true = [], bases.open_pretrained
    monkeypatch.setattr(bases, "_BY_NAME", {})
    gone = shutil.copytree(bert, tmp_path / "gone")
    wanted = replace(open_base(str(gone)).base, name="acme/tiny@" + "0" * 40)
    monkeypatch.setattr(bases, "open_pretrained", lambda n, **_: asked.append(n) or true(bert))
    shutil.rmtree(gone)
    with pytest.raises(Invalid, match="base_missing"):
        find_base(wanted, AllowedBases((str(gone),)))
    assert find_base(wanted, AllowedBases(("acme/*",))).folder == bert
    assert asked == ["acme/tiny"]


def test_of_equal_copies_the_one_that_was_named_last_is_used(bert, tmp_path, monkeypatch):
    monkeypatch.setattr(bases, "_BY_NAME", {})
    copy = shutil.copytree(bert, tmp_path / "copy")
    for folder in (bert, copy, bert):
        assert find_base(open_base(str(folder)).base).folder == folder


def test_chats_are_held_back_whatever_list_type_they_have():
    column = chats()["messages"]
    table = pa.table({"messages": column.cast(pa.large_list(column.type.value_type))})
    assert [part.num_rows for part in hold_back(table, "messages")] == [30, 10]


def count_calls(monkeypatch, name):
    calls, true = [], getattr(scoring.LoraScorer, name)
    monkeypatch.setattr(scoring.LoraScorer, name, lambda *a, **k: calls.append(1) or true(*a, **k))
    return calls


def test_a_panel_needs_the_permission_and_scores_about_ten_models(case, monkeypatch):
    base, _, planned = case
    task, chance = planned.task, np.random.default_rng(1)
    updates = [
        write_parameters(chance.integers(-ONE // 99, ONE // 99, task.model.size)) for _ in "abcd"
    ]
    blobs = {cid_of(blob): blob for blob in (*planned.uploads, *updates)}
    asked = JudgeRound(
        task, task.base, tuple(map(cid_of, updates)), (1,) * 4, (task.test_shard,), ZERO_HASH,
        task.base, None, version=4,
    )  # fmt: skip
    inputs = [blobs[cid] for cid in judged_blobs(asked)]
    with pytest.raises(Invalid, match="base_not_allowed") as refused:
        judge_round(asked, inputs)
    assert refused.value.has(Trait.UNFIT)
    family._scorer.cache_clear()
    runs, frozen = (count_calls(monkeypatch, name) for name in ("_run", "_freeze"))
    result = judge_round(replace(asked, bases=AllowedBases((str(base),))), inputs).answer.result
    family._scorer.cache_clear()
    assert (result.score.rows, len(result.impacts), len(frozen)) == (task.test_rows, 4, 1)
    assert 4 <= len(runs) <= 16


def test_an_operator_accepts_models_by_their_files_and_owners_by_size(bert, tmp_path, monkeypatch):
    base, other = open_base(str(bert)).base, shutil.copytree(bert, tmp_path / "other")
    assert accept_bases(AllowedBases((str(other),))).covers(base)
    named = replace(base, name="acme/tiny@" + "0" * 40)
    for owner, most, is_covered in (("acme", 0, True), ("acme", -1, False), ("acm", 0, False)):
        allowed = AllowedBases((f"{owner}/*",), base.parameters + most)
        assert accept_bases(allowed).covers(named) == is_covered
    with pytest.raises(Invalid, match="base_differs"):
        find_base(replace(named, parameters=1), AllowedBases(("acme/*",)))
    changed = shutil.copytree(bert, tmp_path / "changed")
    change(changed / "tokenizer_config.json", model_max_length=7)
    wanted = open_base(str(changed)).base
    assert not accept_bases(AllowedBases((str(bert),))).covers(wanted)
    changed.rename(tmp_path / "moved")
    with pytest.raises(Invalid, match="base_missing"):
        find_base(wanted)
    monkeypatch.setenv("AIOS_BASES", f"{bert}:{tmp_path / 'moved'}")
    assert find_base(wanted).folder == tmp_path / "moved"
    for names in (("*",), ("a/b*",), ("",), tuple(f"a/b{n}" for n in range(9))):
        with pytest.raises(Invalid, match="bases_malformed"):
            AllowedBases(names).check()


def test_a_task_file_gives_the_planned_task(case, tmp_path, monkeypatch):
    base, table, planned = case
    file, wishes = write_lines(tmp_path / "rows.jsonl", table), TaskWishes(base=str(base))
    wishes = replace(wishes, lora_layers=1, protection="none")
    write_task(tmp_path / "task.toml", file, table.column_names[-1], wishes, test=file)
    monkeypatch.setattr(bases, "_BY_NAME", {})
    assert read_task(tmp_path / "task.toml").task == planned.task
    assert parse_features(json.loads(format_features(planned.features))) == planned.features


@pytest.mark.parametrize(
    ("wishes", "told"),
    [
        ({"lora_layers": 3}, "--lora-layers must be 0 to 2"),
        ({"max_tokens": 129}, "--max-tokens can be at most 128"),
        ({"text": "intent"}, "--text names the label"),
        ({"text": "txet"}, "is 'text' meant"),
        ({"hidden": (3,)}, "--base is the model"),
    ],
)
def test_impossible_wishes_are_named(bert, wishes, told):
    with pytest.raises(Invalid, match=told):
        plan(bert, texts(), **wishes)


@pytest.mark.slow
async def test_a_sandbox_reads_the_same_tokens_from_a_dataset(case, tmp_path):
    _, table, planned = case
    await trio.to_thread.run_sync(
        pump, write_lines(tmp_path / "rows.jsonl", table), tmp_path / "set"
    )
    rows = await hold(tmp_path / "set")
    read = partial(rows.for_document, planned.features, is_protected=False)
    data, expected = (
        await trio.to_thread.run_sync(read),
        transform_labelled(planned.features, table),
    )
    assert np.array_equal(data.x, expected.x)
    assert np.array_equal(data.y, expected.y)


def test_a_head_starts_from_the_shares_of_the_public_rows_alone(bert):
    public = texts(40).set_column(1, "intent", [["cards"] * 35 + ["fees"] * 5])
    sample = texts(40, 1).set_column(1, "intent", [["cards", "fees"] * 20])
    planned = plan_task(sample, public, "intent", [40], TaskWishes(base=str(bert)))
    base = read_model(planned.uploads[0], planned.task.model) / ONE
    assert not base[:-2].any()
    assert base[-2:] == pytest.approx([np.log(6), -np.log(6)], abs=0.01)


@pytest.mark.parametrize(
    ("classes", "rows", "protection", "steps", "step"),
    [
        (77, [2500] * 4, "none", (32, 1), 115),
        (77, [2500] * 4, "default", (64, 1), 115),
        (2, [300, 100, 50], "none", (12, 2), 24),
        (2, [300, 100, 50], "default", (64, 4), 115),
    ],
)
def test_the_plans_are_those_that_were_measured(bert, classes, rows, protection, steps, step):
    table = texts(770).set_column(1, "intent", [[f"c{row % classes}" for row in range(770)]])
    wishes = TaskWishes(base=str(bert), protection=protection)
    planned = plan_task(table, table, "intent", rows, wishes)
    training = planned.task.plan
    assert not read_model(planned.uploads[0], planned.task.model).any()
    assert (training.batch, training.epochs) == steps
    assert training.learning_rate / FIXED_ONE * BERT["hidden_size"] == pytest.approx(step, rel=0.05)


@pytest.mark.parametrize("largest", [2000, 1_000_000])
def test_under_a_guarantee_the_batch_follows_the_largest_site(case, largest):
    base, table, _ = case
    wishes = TaskWishes(base=str(base), epsilon=8)
    task = plan_task(table, table, table.column_names[-1], [largest, 40], wishes).task
    assert task.plan.batch >= 2000
    check_step(task.model, task.plan.batch)
    Consent().check_steps(task.plan, 40, is_protected=True)
