"""The web server: HTTP/1.1 and WebSocket on h11 and wsproto, with limits for each client.

Read in this order: `listening`, `connection`, `exchange` or `upgraded`, `wire`, `bodies`. The
limits are in `access` and `throttle`.
"""
