"""From a question to its answer: the same code for an agent, its callers and the validators.

`skills` has what all questions share, and `decisions`, `language` and `recommendations` the kinds.
An `engine` answers many questions at once, and `receipts` are the signed results.

Validators hold agents to these outputs, byte for byte. So a change of any output is a new
`types.answers.ANSWER_VERSION`.
"""
