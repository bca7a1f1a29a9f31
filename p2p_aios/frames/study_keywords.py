"""The keywords of `p2p_aios.study`, for editors, type checkers and the manual.

`StudyWishes` and the options of each kind of study check their values, and have their defaults.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any, TypedDict

from p2p_aios.crypto.keys import KeyPair
from p2p_aios.frames.access import GivenPath
from p2p_aios.tables.options import TableOptions

Names = str | Collection[str]
"""One name, or several."""
SiteTables = Sequence[Any] | Mapping[Any, Any]
"""A data frame or a path for each site. A dict names the sites."""


class StudyKeywords(TypedDict, total=False):
    """The keywords that all studies take. Some are only for `tables`, and some only for `sites`."""

    where: str | None
    """Use only the rows that meet this condition, such as `"age >= 50 and sex == 'f'"`."""
    derive: str | Sequence[str] | Mapping[str, str] | None
    """New columns and labels, such as `"old = age >= 65"`, or
    `{"old": "age >= 65", "label(old)": "65 or older"}`."""
    accept: str | Sequence[str] | None
    """Go on although a check doubts these columns, as for other units or codes at a site.
    `"repeated-ids"` says that rows are independent although an identifier repeats, and
    `"empty-sites"` that a site may have no rows."""
    out: GivenPath | None
    """A new folder for the report and its proof. By default, the result is only in memory."""
    purpose: str
    """Why you ask, for the sites and for the report."""
    quiet: bool
    """Print no progress."""
    reading: TableOptions
    """With `tables`: how they are read, such as the separator of a file."""
    rename: str | Sequence[str] | Mapping[str, str] | None
    """With `tables`: other names for columns, such as `{"Alter": "age"}`. For one table, write
    `"north:Alter"`."""
    recode: str | Sequence[str] | Mapping[str, Mapping[Any, Any]] | None
    """With `tables`: other codes for values, such as
    `{"sex": {"w": "female"}, "north:age": {999: None}}`."""
    min_cell: int
    """With `tables`: the least number of rows behind a figure. Default: 3."""
    min_cohort: int
    """With `tables`: the least number of rows, at all sites together. Default: 10."""
    max_parameters: int
    """With `tables`: the most parameters of a model for 100 rows. Default: 33."""
    max_levels: int
    """With `tables`: the most categories of a column. Default: 40."""
    save_key: GivenPath | None
    """With `tables`: a file for the study's key, which opens all totals."""
    keep: GivenPath | None
    """With `tables`: leave the network running, in this new folder."""
    sites: Mapping[str, str] | Sequence[str]
    """In place of `tables`: the addresses of real sites, or their names as members. A dict gives
    names to addresses."""
    table: str
    """With `sites`: which of their tables is used. Default: the first."""
    budget: str | float | None
    """With `sites`: the pay of all sites, in AIOS. Default: 1 for each, or 0 on a private chain."""
    deadline: str | None
    """With `sites`: give up so long after all have joined, such as `"12h"`. Default: `"7d"`."""
    quorum: int
    """With `sites`, for a neural network: so many sites suffice for a round, if all owners allow
    it. Default: all."""
    wait: str | None
    """With `quorum`: how long a round waits for the other sites. Default: `"10m"`."""
    profile: str | None
    """With `sites`: the profile that names node and key. Default: as for the commands."""
    node: str | Sequence[str]
    """In place of a profile: the URL of a node, or those of several. It needs `key`."""
    key: KeyPair | GivenPath
    """With `node`: the key that signs, or its file. An encrypted one needs `AIOS_PASSPHRASE`."""
    token: str | None
    """With `node`: its access token."""
    checkpoint: GivenPath | None
    """With `node`: the file of a trusted checkpoint, against which its answers are proven."""


class DescribeKeywords(StudyKeywords, total=False):
    """The keywords of `describe`."""

    by: str | None
    """Compare the groups of this column."""
    tests: bool
    """Add the table `tests`, with p-values and standardised differences between the groups."""
    columns: Names | None
    """Describe only these columns. Default: all."""
    categorical: Names | None
    """Columns of numbers that count as categories."""
    numeric: Names | None
    """Scores and counts that get a mean in place of categories."""
    reference: Any
    """A population to compare with: a file or data frame with column, level, and share or count."""


class EffectKeywords(StudyKeywords, total=False):
    """The keywords that `regress` and `survival` share."""

    robust: bool
    """Calculate robust (sandwich) standard errors."""
    person: str | None
    """The column that identifies persons with several rows. It implies `robust`."""
    propensity: str | None
    """Weight the rows by a propensity score with this formula, such as `"arm ~ age + sex"`."""
    meta: bool
    """Fit the model at each site, and pool the estimates by meta-analysis."""
    meta_method: str | None
    """With `meta`: `dl` (DerSimonian-Laird, the default) or `reml`."""


class RegressKeywords(EffectKeywords, total=False):
    """The keywords of `regress`."""

    family: str
    """One of `linear` (the default), `logistic` and `poisson`."""
    offset: str | None
    """A term whose coefficient is 1: `COLUMN` or `log(COLUMN)`."""
    positive: str | float | None
    """The outcome whose odds or risk are modelled. Default: a value such as 1, yes or dead."""
    site_intercepts: bool
    """Give each site its own intercept."""


class SurvivalKeywords(EffectKeywords, total=False):
    """The keywords of `survival`."""

    by: str | None
    """Compare the groups of this column."""
    adjust: Names | None
    """Further terms of the Cox model, such as `"age + C(stage) + strata(sex)"`."""
    times: str | Iterable[float] | None
    """The times at which the curves are shown, such as `[12, 24, 60]`."""
    event_value: str | float | None
    """The value that means an event. All other values then mean censored."""
    start: str | None
    """The column with the time after which a row is at risk. Default: from 0 on."""
    competing: str | float | Sequence[str] | Sequence[float] | None
    """The values that mean a competing event. The curves then show cumulative incidence."""


class ScoreKeywords(StudyKeywords, total=False):
    """The keywords of `score`."""

    label: str | None
    """The column with the true values. Default: as in the training."""
    group: Names | None
    """The groups of the fairness report, such as `"sex"`, `"race=A,B"` or `"age:30,50"`."""
    positive: str | int | None
    """The class that you look for. Default: that of the model."""
    threshold: float | None
    """Predict the positive class from this probability on. Default: as the model does."""
    allow_modules: Sequence[str]
    """The PyTorch modules whose code may run on your machine, such as `["nets:Net"]`."""


class StudyTrainKeywords(StudyKeywords, total=False):
    """The keywords of `study.train`. The settings that you leave out are chosen for you."""

    model: str | None
    """The kind of model: `trees`, `linear`, or `auto` for the better one. Also `mlp` or `lora`."""
    goal: str | None
    """One of `classification`, `regression` and `poisson`. By default, the label decides."""
    columns: Names | None
    """Learn only from these columns. Default: all."""
    ignore: Names | None
    """Do not learn from these columns."""
    categorical: Names | None
    """Columns of numbers that count as categories."""
    positive: str | int | None
    """The class that you look for."""
    threshold: float | str | None
    """Predict the positive class from this probability on."""
    class_weight: str | Sequence[str] | Mapping[Any, float] | None
    """Either `"balanced"`, or a weight for each class."""
    group: Names | None
    """The groups of the fairness report, such as `"sex"`, `"race=A,B"` or `"age:30,50"`."""
    reweigh: bool
    """Weigh the rows so that `group` says nothing about the label."""
    rounds: int | None
    """The most rounds of boosting or of averaging, or the number of noisy steps."""
    depth: int | None
    """The depth of the trees. By default, it follows from the number of rows."""
    publish: bool
    """Ask the sites to agree to `aios model publish`."""
    person: str | None
    """The column that identifies persons, whose rows are held back together."""
    time: str | None
    """Hold back the rows that are the latest by this column."""
    seed: int | None
    """The seed that chooses the held-back rows. Default: 0."""
    leave_site_out: bool
    """Also score each site by a fit without it. The sites then see each other's sums."""
    epsilon: float | None
    """Fit a linear model from noisy sums, with this ε of differential privacy."""
    delta: float | None
    """With `epsilon`: its δ. Default: 1e-6."""
    schema: Path | str | Mapping[str, Any] | None
    """With `epsilon`: the ranges and categories of the columns, as a TOML file or a dict."""
    public: Any
    """With `epsilon`: a file or data frame with public rows, in place of `schema`."""
    colluders: int | None
    """With `epsilon`: it holds against so many colluding sites. Default: 1."""
    base: str | None
    """A pretrained encoder for images or texts: its name at Hugging Face, or its folder."""
    text: str | None
    """With `base`: the column with the texts."""
    max_tokens: int | None
    """With `base`: texts are cut after so many tokens. Default: 256 for a linear head."""
    image: str | None
    """With `base`: the column with the paths of the images. Default: `file`."""
    pixels: int | None
    """With `base`: resize the images to this width and height. Default: that of the base."""
    window: str | tuple[int, int] | None
    """With `base`: the values of black and white in 16-bit images."""
    lora_layers: int | None
    """For LoRA: adapt so many of the last layers."""
    lora_rank: int | None
    """For LoRA: the rank of the adapter."""
    hidden: Sequence[int] | None
    """For an MLP: the widths of its hidden layers."""
    module: str | None
    """Train this PyTorch module, such as `"nets:Net"`."""
    function: str | None
    """With `module`: your function that trains it, such as `"nets:fit"`."""
    optimizer: str | None
    """For a neural network: `sgd`, `adam`, or `scaffold`, which is SGD for sites that differ."""
    rate: float | None
    """For a neural network: the learning rate."""
    momentum: float | None
    """For a neural network: the momentum of SGD, such as 0.9."""
    server_momentum: float | None
    """For a neural network: the momentum of the averaged updates, such as 0.9."""
    weight_decay: float | None
    """For a neural network: the weight decay, such as 0.01."""
    schedule: str | None
    """For a neural network: how the learning rate changes: `constant`, `linear` or `cosine`."""
    batch: int | None
    """For a neural network: the number of rows in one step."""
    epochs: int | None
    """For a neural network: the number of passes in one round."""
    patience: int | None
    """For a neural network: stop after so many rounds that are not better. 0 means never."""
    start_from: str | Path | None
    """For a neural network: begin with the weights in this folder of an earlier study."""
