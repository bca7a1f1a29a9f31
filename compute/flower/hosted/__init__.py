"""What `host` does in the environment of an app. Of AIOS, it imports only `array_files`.

`client` calls the ClientApp. `server` runs the ServerApp until it starts its strategy, and `plans`
notes what that would send: with `subclasses`, `own_loop` and `rehearsal` for an app's own strategy.

AIOS imports formats from here, so Flower is imported only when it is needed. The app's Python may
be as old as 3.10.
"""
