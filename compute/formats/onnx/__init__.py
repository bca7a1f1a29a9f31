"""The format of a buyer's own graph, in an ONNX file. Begin with `model` and `document`.

At its owner, `importing` and `companions` open the files, and `unread` refuses what of them is not
followed. `reading`, `matching`, `cells` and `tokens` make `rows` of the input, `metering` finds
their ceiling and `layout`, and `columns` writes the output.

At a worker, `predicting` turns rows into `results`. `sandboxed` runs the `canonical` graph for it,
and for the `skill` that answers an agent's `questions`.

`encoders` embed and rerank with a graph, and `published` fetches one from Hugging Face.
"""
