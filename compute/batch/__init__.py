"""Batch inference: the rows of a file are answered in parts, with the same bytes on every machine.

Read `parts` (what travels), then `models` and `calculating` (what workers and validators run), then
`reading` and `writing` (the user's files), with `chats` and `embedding_requests` for OpenAI's.

Other packages use `api`. Workers and validators need only `parts` and `calculating`.
"""
