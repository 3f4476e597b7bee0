"""A sidecar's account: its id and its typed columns."""

import datetime
from collections.abc import Mapping
from dataclasses import dataclass
from decimal import Decimal
from typing import Any
from uuid import UUID

IdPart = str | int | UUID
AccountId = IdPart | tuple[IdPart, ...]


def account_id(*parts: IdPart) -> str:
    """Returns the id of the row with this primary key, as a payload must have it."""
    if any(isinstance(part, bool) or not isinstance(part, IdPart) for part in parts):
        raise TypeError(f"an account's id consists of strings, integers and UUIDs, not {parts!r}")
    if parts in ((), ("",)):
        raise ValueError("an account's id must not be empty")
    if len(parts) == 1:
        return str(parts[0])
    return ",".join(str(part).replace("%", "%25").replace(",", "%2C") for part in parts)


@dataclass(frozen=True)
class Account:
    """A row as its home region has it. Each method raises TypeError for NULL, which is None in row.

    The columns in unsettled have several values. The region in failed_region may have changes that the row lacks.
    """

    id: str
    row: Mapping[str, Any]
    unsettled: tuple[str, ...] = ()
    failed_region: str | None = None

    def text(self, column: str) -> str:
        return self._typed(column, str)

    def boolean(self, column: str) -> bool:
        return self._typed(column, bool)

    def integer(self, column: str) -> int:
        return int(self._digits(column))

    def decimal(self, column: str) -> Decimal:
        return Decimal(self._digits(column))

    def uuid(self, column: str) -> UUID:
        return UUID(self.text(column))

    def date(self, column: str) -> datetime.date:
        return datetime.date.fromisoformat(self.text(column))

    def timestamp(self, column: str) -> datetime.datetime:
        return datetime.datetime.fromisoformat(self.text(column))

    def _digits(self, column: str) -> str:
        value = self.row[column]
        return str(value) if type(value) in (int, float, Decimal) else self.text(column)

    def _typed[T](self, column: str, kind: type[T]) -> T:
        value = self.row[column]
        if not isinstance(value, kind):
            raise TypeError(f"column {column} of account {self.id} is a {type(value).__name__}")
        return value
