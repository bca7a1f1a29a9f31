"""The operating system: files, locks, signals, child processes, and its errors.

Files are in `files`, `drafts`, `steady`, `memory_file` and `paths`; processes in `process`,
`children` and `sandbox`. `terminal`, `refusal` and `pictures` are for people; `support` refuses
what needs Linux elsewhere, and `clashes` finds modules that hide ours. `background` runs Trio for
callers without it. `proxies` and `tls` hold the rules for outgoing connections. `copies` keeps the
arranged weights that processes share.
"""
