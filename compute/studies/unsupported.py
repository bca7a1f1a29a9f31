"""Methods that studies leave out on purpose. Whoever asks for one is told so by its name."""

from typing import Final

from p2p_aios.errors import Invalid

IMPUTATION: Final = ("impute", "imputation", "imputations", "mice", "fillna")
LINKAGE: Final = (
    *("link", "linkage", "record_linkage", "link_by", "link_on", "link_records"),
    *("merge", "join", "left_join", "inner_join"),
)


def refuse_unsupported(name: str, written: str) -> None:
    """name: of an option or a function. Raises Invalid(`study_malformed`) if it asks for one."""
    if name in IMPUTATION:
        raise Invalid(
            "study_malformed",
            f"{written}: imputation is not supported; a regression uses the complete rows, and its "
            "report counts the others",
        )
    if name in LINKAGE:
        why = "record linkage is not supported; each site needs one table with all the columns"
        hint = (
            " (the link function of a regression follows from --family)" if name == "link" else ""
        )
        raise Invalid("study_malformed", f"{written}: {why}{hint}")
