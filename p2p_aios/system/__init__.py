"""The operating system: files, locks, signals, child processes, and its errors.

Files are in `files`, `steady`, `memory_file` and `paths`; processes in `process`, `children` and
`sandbox`. `terminal` and `refusal` speak to people, and `support` refuses unfit systems.
"""
