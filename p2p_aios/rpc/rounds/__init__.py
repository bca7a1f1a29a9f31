"""The round store of a node: what the sites of a study send during rounds (`types.rounds`).

`rules` says who may use a slot, and for how long. `keeping` drops slots and makes room, `items`
stores, fetches and adds, and `routes` serves them over HTTP. The files are in `storage.rounds`.
"""
