"""PyTorch modules for tests. They are imported only by their paths."""

from typing import Any

import torch
from torch import nn


def digits() -> Any:
    """The same network as the MLP with the layers 64, 64 and 10. Its parameters have our order."""
    return nn.Sequential(nn.Linear(64, 64), nn.ReLU(), nn.Linear(64, 10))


def wrong_width() -> Any:
    return nn.Linear(64, 7)


def no_module() -> Any:
    return 7


def cnn() -> Any:
    """For digits of 8 × 8 pixels. Its input is scaled up, so that variances are far above 128."""
    return nn.Sequential(
        nn.Unflatten(1, (1, 8, 8)),
        Scale(100.0),
        *(nn.Conv2d(1, 8, 3), nn.BatchNorm2d(8), nn.ReLU(inplace=True)),
        *(nn.Flatten(), nn.Dropout(0.25), nn.Linear(288, 10)),
    )


class Extremes(nn.Linear):
    """Has a mask, weights that stay zero, and statistics that are very small and very large."""

    def __init__(self, variance: float = 1.0) -> None:
        super().__init__(64, 10)
        self.idle = nn.Parameter(torch.zeros(3))
        self.register_buffer("mask", torch.tensor([0, -torch.inf]))
        self.register_buffer("small", torch.tensor(variance))
        self.register_buffer("large", torch.tensor(variance))

    def forward(self, x: Any) -> Any:
        if self.training:
            self.small.fill_(4e-9)
            self.large.fill_(1.3e10)
        return super().forward(x) * self.mask.exp().sum()


class NanAfterTraining(nn.Linear):
    """Its weights stay finite."""

    def __init__(self) -> None:
        super().__init__(64, 10)
        self.register_buffer("level", torch.tensor(1.0))

    def forward(self, x: Any) -> Any:
        if self.training:
            self.level.fill_(-1)
            return super().forward(x)
        return super().forward(x) * self.level.sqrt()


def extremes() -> Any:
    return Extremes()


def infinite_start() -> Any:
    return Extremes(torch.inf)


class Scale(nn.Module):
    """Has buffers that never change, also integers, and a value that fixed point cannot hold."""

    def __init__(self, factor: float) -> None:
        super().__init__()
        self.register_buffer("factor", torch.tensor(factor))
        self.register_buffer("limit", torch.tensor(torch.inf))
        self.register_buffer("order", torch.arange(8))

    def forward(self, x: Any) -> Any:
        return x[..., self.order].minimum(self.limit) * self.factor


class Recurrent(nn.Module):
    """Reads a digit line by line. Its layer has the rows in the second dimension."""

    def __init__(self, kind: Any = nn.LSTM) -> None:
        super().__init__()
        self.lines = kind(8, 16, bidirectional=True)
        self.head = nn.Linear(32, 10)

    def forward(self, x: Any) -> Any:
        self.lines.flatten_parameters()
        return self.head(self.lines(x.view(-1, 8, 8).transpose(0, 1))[0].mean(0))


def gru() -> Any:
    return Recurrent(nn.GRU)


def rnn() -> Any:
    return Recurrent(nn.RNN)


def attention() -> Any:
    layer = nn.TransformerEncoderLayer(8, 2, 16, dropout=0, batch_first=True)
    return nn.Sequential(nn.Unflatten(1, (8, 8)), layer, nn.Flatten(), nn.LazyLinear(10))


class Tied(nn.Module):
    """A frozen layer, two layers with one weight, and a layer that is never used."""

    def __init__(self) -> None:
        super().__init__()
        self.base = nn.Linear(64, 32).requires_grad_(False)
        self.first, self.second, self.head = nn.Linear(32, 32), nn.Linear(32, 32), nn.Linear(32, 10)
        self.second.weight = self.first.weight
        self.unused = nn.Linear(1, 1)

    def forward(self, x: Any) -> Any:
        return self.head(self.second(self.first(self.base(x)).tanh()))


class Branching(nn.Linear):
    """`vmap` cannot run it. In a batch, its rows affect each other, without any BatchNorm."""

    def __init__(self) -> None:
        super().__init__(64, 10)

    def forward(self, x: Any) -> Any:
        return super().forward(x + x.mean(0) if x.sum() > 20 else x)


def regression() -> Any:
    return nn.Sequential(nn.Linear(64, 16), nn.Tanh(), nn.Linear(16, 1), nn.Flatten(0))


def train_smoothly(module: Any, x: Any, y: Any, plan: Any) -> None:
    for _ in range(plan.epochs):
        for batch in torch.randperm(len(y)).split(plan.batch):
            plan.optimizer.zero_grad()
            nn.functional.cross_entropy(module(x[batch]), y[batch], label_smoothing=0.1).backward()
            plan.optimizer.step()
    x.zero_()


def train_for_ever(module: Any, x: Any, *_: Any) -> None:
    while True:
        module(x)


def thaw(module: Any, *_: Any) -> None:
    module.base.weight += 1


def forgetful_norm() -> Any:
    """Its rows affect each other, but it has no buffer that shows it."""
    return nn.Sequential(nn.BatchNorm1d(64, track_running_stats=False), nn.Linear(64, 10))


class Picky(nn.Linear):
    """It fails on a row whose first value is above 99."""

    def __init__(self) -> None:
        super().__init__(64, 10)

    def forward(self, x: Any) -> Any:
        factors = torch.ones(2, 1, dtype=x.dtype)
        return super().forward(x) * nn.functional.embedding((x[:, 0] > 99).long() * 2, factors)
