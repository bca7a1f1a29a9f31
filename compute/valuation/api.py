"""The front door for combining updates and valuing them."""

from compute.valuation.measure import measure, reason_of
from compute.valuation.noise import noise_margin
from compute.valuation.novelty import published_directions, remove_known
from compute.valuation.screening import RoundUpdates, combine_updates
