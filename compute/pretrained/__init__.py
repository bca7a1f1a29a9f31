"""Pretrained models as Hugging Face stores them.

`files` hashes and opens them, `hub` downloads them, `config` and `weights` turn them into
what `compute.exact.transformer` takes, and `text` turns texts and chats into tokens, with
their `template`. `bases` finds the model of a task.
The files may come from anybody: none of them is run as Python.
Other packages use `api`.

`text` is built of `tokenizer_settings`, `wordpiece`, `pairs`, `thoughts` and `call_syntax`.
`embedding` and `heads` read what a model is for, `uses` checks that, and `alternatives` names
models that would fit.
"""
