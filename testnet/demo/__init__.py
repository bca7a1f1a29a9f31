"""`aios testnet demo`: a real network trains a real model, and its claims are checked.

`stories` chooses a demonstration, and `stage` has what they share.

Read `story` first. Its steps are `training` with `submission`, and `checks` with `central`.
`progress` follows the chain, `view` shows it, and `figures` has the result.

`data_story` is the demo with `--data`. Its `owner` runs `aios` commands through `programs`.
`full_story` is the one with `--full`. Its last part is `answering`, with a hub from `servers`.
"""
