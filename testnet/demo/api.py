"""What the commands use of the demonstrations."""

from testnet.demo.stage import DemoOptions
from testnet.demo.stories import play_demo
