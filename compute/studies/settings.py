"""Settings, cohorts and rules as the JSON that the chain carries."""

import json

from p2p_aios.codec import schema
from p2p_aios.errors import Invalid


def write_settings(settings: object) -> str:
    """Settings, a cohort or rules as JSON. Raises as `read_settings` beyond their limits."""
    text = json.dumps(schema.to_json(settings), ensure_ascii=False, separators=(",", ":"))
    read_settings(type(settings), text)
    return text


def read_settings[T](kind: type[T], text: str) -> T:
    """Raises Invalid(`study_malformed`)."""
    try:
        return schema.from_json(kind, json.loads(text))
    except ValueError, RecursionError:
        raise Invalid("study_malformed", "the settings of the study are not JSON") from None
    except Invalid as fault:
        raise Invalid("study_malformed", f"the settings of the study: {fault.message}") from None
