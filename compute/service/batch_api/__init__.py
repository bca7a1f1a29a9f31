"""OpenAI's Batch API. A batch is a job of the `JobDesk` that belongs to an API key.

`p2p_aios.rpc.batch_api` has the routes, and `compute.batch.openai_files` the formats of the files.
"""
