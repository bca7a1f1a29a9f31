"""What `compute.flower.host` does in an app's environment. Of AIOS, it needs only the array files.

Read in this order: `answers`, `records` and `configs` (formats); `client` (calls the ClientApp);
`server` with `later_code` (runs the ServerApp until it starts its strategy); `plans` (notes what
that would send); `subclasses`, `own_loop`, `rehearsal`, `made_up` and `discarding` (for an app's
own strategy).

AIOS imports formats from here, so Flower is imported only when it is needed. The app's Python may
be as old as 3.10.
"""
