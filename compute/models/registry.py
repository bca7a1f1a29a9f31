"""The model families: those of AIOS, and those that other packages register.

A family names its parts by import paths, and a process imports only the part that it asks for: a
validator needs no planner. Another package registers a `Family` as an entry point of the group
`aios.families`, under the name for `--model`. docs/developers/extending.md has the steps.
"""

from dataclasses import dataclass
from functools import cache
from pkgutil import resolve_name
from typing import Any, Final

from p2p_aios.errors import Invalid

ENTRY_POINT_GROUP: Final = "aios.families"
FURTHER_NUMBER_MIN: Final = 1000
"""Lower numbers are kept for AIOS."""


@dataclass(frozen=True, slots=True)
class Family:
    """Each part is given as `package.file:name`."""

    planner: str
    """A `compute.planning.planner.Planner`: inputs and defaults."""
    number: int = 0
    """In its recipes, for ever. 0 if it has none, because the ledger knows its layers."""
    recipe: str = ""
    """The class of its `compute.models.recipe.ModelRecipe`."""
    model: str = ""
    """A function from a recipe and its `RecipeTerms` to a `ModelFamily`: training and prediction.
    Its `spec` follows from the recipe, and is compared with the one that the task states."""
    export: str = "compute.export.traits:usual_traits"
    """A function from an `AllowedFamily` and its features to its `ExportTraits`: files and card."""
    skills: str = "compute.answers.decisions:decision_skills"
    """A function from a `TrainedModel` to its `ModelSkill`s. The first answers a plain message."""


FAMILIES: Final = {
    "dense": Family("compute.families.dense:PLANNER"),
    "recommender": Family(
        planner="compute.families.recommender.planning:PLANNER",
        export="compute.families.recommender.export:traits_of",
        skills="compute.answers.recommendations:recommender_skills",
    ),
    "module": Family(
        planner="compute.families.module.planning:PLANNER",
        number=1,
        recipe="compute.models.pytorch.state:ModuleRecipe",
        model="compute.models.pytorch.family:open_model",
        export="compute.families.module.export:traits_of",
    ),
    "lora": Family(
        planner="compute.families.lora.planning:PLANNER",
        number=2,
        recipe="compute.models.lora.recipe:LoraRecipe",
        model="compute.models.lora.family:open_model",
        export="compute.families.lora.export:traits_of",
        skills="compute.answers.language:language_skills",
    ),
    "tabular": Family(
        planner="compute.families.tabular.planning:PLANNER",
        number=3,
        recipe="compute.models.tabular.recipe:TabularRecipe",
        model="compute.models.tabular.family:TabularFamily",
        export="compute.families.tabular.export:traits_of",
    ),
    "vision": Family(
        planner="compute.families.tabular.planning:PLANNER",
        number=4,
        recipe="compute.models.vision.recipe:VisionRecipe",
        model="compute.models.vision.family:VisionFamily",
        export="compute.families.vision.export:traits_of",
        skills="compute.answers.pictures:picture_skills",
    ),
}


def further_names() -> tuple[str, ...]:
    """Of the families of other packages. It reads the metadata of all packages."""
    return tuple(sorted({name for name, _ in _registered()}))


def further_family(name: str) -> Family:
    """name: one of `further_names`. Raises Invalid(`plugin_broken`)."""
    family = _only([_load_family(path) for own, path in _registered() if own == name])
    for path in (family.recipe, family.model, family.export, family.skills):
        load_part(path)  # A wrong path must not show only after the training.
    return family


@cache
def numbered_family(number: int) -> Family:
    """Raises Invalid: `recipe_too_new`, `plugin_broken`."""
    is_further = number >= FURTHER_NUMBER_MIN
    known = [_load_family(path) for _, path in _registered()] if is_further else FAMILIES.values()
    if families := [family for family in known if family.number == number]:
        return _only(families)
    remedy = "install the package that has it" if is_further else "update AIOS"
    raise Invalid("recipe_too_new", f"the model family {number} is unknown here; {remedy}")


@cache
def load_part(path: str) -> Any:
    """Raises Invalid(`plugin_broken`)."""
    try:
        return resolve_name(path)
    except Exception as error:  # The code of another package can fail in any way.
        if path.startswith("compute."):
            raise  # A validator must not take its own defect for an unfit task.
        raise _broken(f"{path} does not load: {error!r}") from error


def _registered() -> list[tuple[str, str]]:
    from importlib.metadata import entry_points

    return [(point.name, point.value) for point in entry_points(group=ENTRY_POINT_GROUP)]


def _load_family(path: str) -> Family:
    family = load_part(path)
    if not isinstance(family, Family) or family.number < FURTHER_NUMBER_MIN:
        raise _broken(f"{path} must be a Family with a number from {FURTHER_NUMBER_MIN} on")
    return family


def _only(families: list[Family]) -> Family:
    if len(set(families)) > 1:
        recipes = " and ".join(sorted(family.recipe for family in families))
        raise _broken(f"of {recipes} has the same name or number; remove one package")
    return families[0]


def _broken(why: str) -> Invalid:
    return Invalid("plugin_broken", f"the model family {why}")
