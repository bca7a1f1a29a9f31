"""What the tests of the Batch API do with OpenAI's client."""

import json

from openai.types import Batch, FileObject

CHAT, EMBEDDINGS = "/v1/chat/completions", "/v1/embeddings"


def request(custom_id, url=EMBEDDINGS, model="encoder", **body):
    line = {"custom_id": custom_id, "method": "POST", "url": url, "body": {"model": model, **body}}
    return json.dumps(line).encode() + b"\n"


def chat(custom_id, **body):
    usual = {"messages": [{"role": "user", "content": "a"}], "max_tokens": 12}
    return request(custom_id, CHAT, "decoder", **usual | body)


def upload(client, content):
    file = client.files.create(file=("requests.jsonl", content), purpose="batch")
    return FileObject.model_validate(file.to_dict(), strict=True).id


def order(client, file, endpoint=EMBEDDINGS, **more):
    asked = {"input_file_id": file, "endpoint": endpoint, "completion_window": "24h"}
    return client.batches.create(**asked | more).id


def retrieve(client, id):
    return Batch.model_validate(client.batches.retrieve(id).to_dict(), strict=True)


def has_ended(client, id):
    return retrieve(client, id).status in ("completed", "failed", "cancelled", "expired")


def lines_of(client, file):
    lines = map(json.loads, client.files.content(file).text.splitlines())
    return {line["custom_id"]: line for line in lines}
