"""`aios`: the command line. Commands parse and print; the SDK and the other packages do the work.

Read in this order:

    main                 the groups, the global options, and how errors become exit codes
    shell.session        the node, the key and the kind of output of one run
    shell.arguments      values and options that several commands share
    shell.display        output as text or as JSON
    shell.signing        what every command that sends a transaction does
    block.commands       a small group; each is `app` in GROUP.commands
    shell.plugins        how a group is loaded, also one of another package

Help must stay quick, so commands import heavy libraries only when they run. Nothing outside this
package imports it.
"""

import sys

# The wheel installs on Windows, too, where the next import would fail without a useful word.
if sys.platform == "win32":
    sys.exit("error [system_unsupported]: AIOS needs Linux or macOS; on Windows, use WSL 2")
