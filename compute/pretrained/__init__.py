"""Pretrained models as Hugging Face stores them.

`files` opens them as the `Pretrained` of `model`, and `gguf` does so for llama.cpp's format. `hub`
downloads them if there is `room`, and `hashes` identifies them. `config`, `weights` and `stored`
turn them into what `compute.exact.transformer` takes, and `text` turns texts and chats into tokens,
with their `template`. `bases` finds the model of a task.
The files may come from anybody: none of them is run as Python.
Other packages use `api`.

`text` is built of `tokenizer_settings`, `special_tokens`, `wordpiece`, `pairs`, `thoughts`,
`turns`, `call_syntax` and `call_dialects`.
A `template` runs in `rendering`, and that of a stranger also under `sealing`.
`embedding` and `heads` read what a model is for, `uses` checks that, and `alternatives` names
models that would fit.
"""
