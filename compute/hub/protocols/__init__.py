"""The protocols of the hub: OpenAI's `completions` and `responses`, `mcp`, `a2a`, and the `native`
one. They share `http`, and only translate: all answers come from `Hub.ask`."""
