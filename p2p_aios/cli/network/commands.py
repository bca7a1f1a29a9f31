"""`aios network`: founds a network, and decides on the members of a closed one."""

from p2p_aios.cli.network.founding import assemble, found, join
from p2p_aios.cli.network.inviting import invite, nodes
from p2p_aios.cli.network.members import admit, invitations, members, name, remove
from p2p_aios.cli.network.privacy import make_private
from p2p_aios.cli.shell.plugins import new_group

app = new_group("Found a network with others, and admit its members.")

for command in (
    found,
    assemble,
    join,
    invite,
    nodes,
    members,
    invitations,
    name,
    admit,
    remove,
    make_private,
):
    app.command()(command)
