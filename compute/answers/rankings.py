"""The `results` of `/v1/rerank`. The hub makes them, and a check derives them from the receipts."""

from collections.abc import Sequence

from compute.answers.receipts import AnswerReceipt
from compute.answers.skills import TOKENS, Json, malformed
from p2p_aios.types.answers import Skill


def read_top(top_n: object) -> int | None:
    """None means all, as 0 does for vLLM. Raises Invalid(`question_malformed`)."""
    if top_n is None or (type(top_n) is int and top_n >= 0):
        return top_n or None
    raise malformed("`top_n` must be a whole number, and not negative", "top_n")


def rank(inputs: Sequence[Json], outputs: Sequence[Json], top_n: int | None) -> list[Json]:
    """The best document comes first. Of two with the same score, the earlier one does."""
    results = []
    for index, (input, output) in enumerate(zip(inputs, outputs, strict=True)):
        result = {"index": index, "relevance_score": output["score"]}
        result["document"] = {"text": input.get("document")}
        if output.get("is_cut"):
            result["is_cut"] = True
        results.append(result)
    return sorted(results, key=lambda result: -result["relevance_score"])[:top_n]


def rank_results(receipts: Sequence[AnswerReceipt], top_n: object) -> list[Json]:
    """What these receipts prove. Raises Invalid(`question_malformed`) if they are of no ranking."""
    of_document = {"document": "", TOKENS: None}
    shared = receipts[0].input | of_document
    for receipt in receipts:
        has_score = type(receipt.output.get("score")) in (int, float)
        is_scored = receipt.claim.skill is Skill.RERANK and has_score
        if not is_scored or receipt.input | of_document != shared:
            raise malformed("the receipts are not the scores for one query, with the same limits")
    inputs, outputs = [own.input for own in receipts], [own.output for own in receipts]
    return rank(inputs, outputs, read_top(top_n))
