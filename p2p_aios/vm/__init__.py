"""Runs WebAssembly so that every machine gets the same result, at the same gas, for ever.

The fuel of wasmtime changes between its versions, and its stack limit between processors. So
neither is used: a module is rewritten to count its own gas and the depth of its calls.

- `program`: checks a module against the limits, and rewrites it. It reads the `binary` format.
- `metering`: the same for one function, with the prices in `opcodes`.
- `interface`: the functions that a module may import. `traps`: how a call can fail.
- `engine`: compiles and runs a program. Only this module knows wasmtime.
- `loading`: the way in, which remembers what was checked and compiled.

This package knows nothing of the ledger. All its limits and prices are rules of the chain.
"""
