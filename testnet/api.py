"""What the commands ask of a running testnet, through its nodes. It loads the SDK."""

from testnet.health.status import overview_json, overview_tables, survey
from testnet.inviting import INVITATION_COINS, invite_worker
from testnet.upgrade import upgrade_testnet
