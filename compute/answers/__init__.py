"""From a question to its answer: the same code for an agent, its callers and the validators.

`skills` has what all questions share, and `decisions`, `pictures`, `language` and `recommendations`
the kinds. An `engine` answers many questions at once, and `receipts` are the signed results.

The skills of a `transformer` are `embedding`, `chat` and `completion`; the last two share `writing`
with its `caches` and `drafts`. `opening` makes a model of blobs, and `formats` has the interface
that turns the files of any model into skills.
`openai_chat` and `selection` translate requests, and `envelopes` compares answers with receipts.

A chat follows a `grammar` if it has a schema (`json_schemas`, `schema_values`, `schema_rules`) or
`tools` (`tool_prompts`, `tool_calls`, `openai_tools`), and `narrowings` tells what that leaves out.
It may begin with a thought (`thinking`), and `samplers` steer its choice of tokens.
`steps` chains the answers of an agent that runs its own tools.
Pretrained heads have `classification` and `reranking`, whose scores `rankings` orders.

Validators hold agents to these outputs, byte for byte. So a change of any output is a new
`types.answers.ANSWER_VERSION`. Agents sign the newest, and the others repeat stored receipts.

Other packages use `api`. Callers need only `skills`, `receipts` and `envelopes`, and the skills
of a transformer load a tokenizer.
"""
