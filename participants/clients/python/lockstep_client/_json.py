"""JSON that loses no digits."""

import json
from collections.abc import Mapping
from datetime import UTC, date, datetime
from decimal import Decimal
from typing import Any
from uuid import UUID

Json = dict[str, Any]


def encode(value: object) -> bytes:
    """Sorts the keys, because an older coordinator compares a repeat's payloads byte by byte."""
    return json.dumps(value, default=_plain, allow_nan=False, sort_keys=True, separators=(",", ":")).encode()


def _plain(value: object) -> object:
    if isinstance(value, Decimal):
        if not value.is_finite():
            raise ValueError(f"the decimal {value} is not a finite number")
        # 30 from a form and 30.00 from a database must make the same request. normalize() would round.
        text = format(value, "f")
        return text.rstrip("0").removesuffix(".") if "." in text else text
    if isinstance(value, datetime):
        if value.utcoffset() is None:
            raise ValueError(f"the time {value} needs a time zone")
        return value.astimezone(UTC).isoformat().replace("+00:00", "Z")
    if isinstance(value, date | UUID):
        return str(value)
    if isinstance(value, Mapping):
        return dict(value)
    raise TypeError(f"a {type(value).__name__} cannot be sent as JSON")


def decode_object(text: str | bytes) -> Json | None:
    """Returns None for anything but a JSON object, such as a proxy's error page."""
    try:
        value = json.loads(text, parse_float=_exact)
    except ValueError:
        return None
    return value if isinstance(value, dict) else None


def _exact(text: str) -> float | Decimal:
    return float(text) if Decimal(repr(float(text))) == Decimal(text) else Decimal(text)
