"""Agents that use tools themselves (paper §5.5).

`file` reads what the operator allows. `servers` and `peers` reach MCP servers and other agents,
behind the interface of `sources`. `toolbox` runs one call within its limits, `loop` goes from a
question to its answer, and `opening` gives each agent its toolbox when the hub starts.
"""
