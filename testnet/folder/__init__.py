"""The folder of a testnet: its contents, and how it is created.

Read `layout` first, then `creation`. It takes ports from `ports`, and the demo's task and data from
`digits`. `sites` configures the workers.
"""
