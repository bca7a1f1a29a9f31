"""The web server: HTTP/1.1 and WebSocket on h11 and wsproto, with limits for each client."""
