"""Start, supervise and stop the processes of a testnet.

Read in this order:

- `roster`: the command line of each service. `examiners` is the program of one of them.
  `old_workers` serves the folders of earlier releases.
- `service`: one child that is restarted, with `processes` and `logs` below it.
- `forking` and its `launcher`: the first start of services that import the same modules.
- `ensemble`: all services together. It writes `state`, and `readiness` says when they work.
- `supervise`: the life of the supervisor's process, which also sees to `stranded` nodes.
- `control`: how other programs start and stop it, also in a `temporary` folder and with `guests`.
"""
