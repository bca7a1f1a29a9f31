"""`/v1/rerank`, in the shape that Cohere, Jina and vLLM share. Each document has its receipt."""

from typing import Final

from starlette.routing import Route

from compute.answers.api import rank, read_top, unsupported
from compute.answers.skills import Json, canonical, malformed
from compute.hub.hub import Hub
from compute.hub.protocols.completions import EMBEDDED_BYTES_MAX
from compute.hub.protocols.http import HubCall, HubEndpoint, openai_error
from p2p_aios.errors import Invalid
from p2p_aios.types.answers import Skill

DOCUMENTS_MAX: Final = 1000
_PARAMETERS: Final = ("model", "query", "documents", "top_n", "return_documents", "store")
_UNLIMITED: Final = {"max_tokens_per_doc": 0, "truncate_prompt_tokens": -1}
"""The limits on tokens, each with the value by which vLLM leaves it to the model."""


def routes(hub: Hub) -> list[Route]:
    """Newer clients of Cohere send the same to the second path."""
    endpoint = HubEndpoint(hub, "rerank", _rerank, openai_error)
    return [
        Route("/v1/rerank", endpoint, methods=["POST"]),
        Route("/v2/rerank", endpoint, methods=["POST"]),
    ]


async def _rerank(hub: Hub, call: HubCall) -> Json | None:
    call.body_bytes_max = EMBEDDED_BYTES_MAX
    body = _check_parameters(await call.read())
    agent, top_n = hub.agent(body["model"]), read_top(body.get("top_n"))
    limits = {name: body[name] for name, off in _UNLIMITED.items() if body.get(name, off) != off}
    shared = agent.skill(Skill.RERANK).read({"query": body.get("query"), "document": ""} | limits)
    documents = _read_documents(body.get("documents"))
    if len(canonical(shared["query"])) * len(documents) > EMBEDDED_BYTES_MAX:
        why = f"each receipt repeats the query, which may take {EMBEDDED_BYTES_MAX:,} bytes in all"
        raise Invalid("question_too_large", why, param="query")
    inputs = [shared | {"document": document} for document in documents]
    answers = await hub.ask(agent, Skill.RERANK, inputs, call.payment)
    results = rank(inputs, [answer.output for answer in answers], top_n)
    if not body.get("return_documents", True):
        for result in results:
            del result["document"]
    tokens = sum(answer.output["input_tokens"] for answer in answers)
    return {
        "id": f"rerank-{call.id}",
        "model": agent.name,
        "results": results,
        **({"top_n": top_n} if top_n else {}),
        "usage": {"prompt_tokens": tokens, "total_tokens": tokens},
        "receipts": [answer.receipt for answer in answers],
    }


def _check_parameters(body: Json) -> Json:
    """Those that are not null."""
    given = {name: value for name, value in body.items() if value is not None}
    for name, value in given.items():
        if name not in (*_PARAMETERS, *_UNLIMITED):
            raise unsupported(name)
        if name in ("return_documents", "store") and not isinstance(value, bool):
            raise malformed(f"`{name}` must be true or false", name)
    if not isinstance(given.get("model"), str):
        raise malformed("`model` must be the name of an agent", "model")
    return given


def _read_documents(given: object) -> list[str]:
    if not isinstance(given, list) or not 0 < len(given) <= DOCUMENTS_MAX:
        raise malformed(f"`documents` must be a list of 1 to {DOCUMENTS_MAX:,} texts", "documents")
    texts = []
    for index, document in enumerate(given):
        match document:
            case str(text):
                texts.append(text)
            case {"text": str(text), **rest} if not rest:
                texts.append(text)
            case _:
                why = f"document {index} must be a text, or an object with only `text`"
                raise malformed(why, "documents")
    return texts
