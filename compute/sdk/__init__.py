"""The part of the SDK that calculates. `p2p_aios.sdk` has the client that it works with.

`learning` plans, submits and follows tasks, `models` brings their models into memory and folders,
`fairness` measures and audits these, and `verify` repeats what the chain has calculated.
`pretrained` runs transformers, without a chain. `agents` asks agents, and checks their answers.
`contributing` runs a contributor or an examiner. `studies` submits and follows studies, and
`study_folder` saves their results. `batches` runs a model on a file, and `trainings` fits one to a
file. Both pay workers through the package `buying`.
docs/developers/sdk.md names what is public. `naming` is a part of `models`, and `measuring`
and `standards` are parts of `fairness`. `hub_client`, `vouchers` and `answer_checks` are parts of
`agents`. For the commands, `predicting` applies a model to a file, and `jobs` follows single jobs.
`retraining` repeats a training job from its data.
"""
