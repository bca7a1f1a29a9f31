"""The network in a browser: static files that the node's RPC serves beside JSON-RPC.

    index.html, style.css   the page and its look
    frame/                  connection, router, formats and the parts that pages share
    pages/                  one file per page; those about learning and about data in folders
    vendor/                 files of others, unchanged; vendor/README.md lists them

There is no build step. Everything is an ES module that the browser loads from the node itself.
"""
