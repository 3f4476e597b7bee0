# mypy: allow-subclassing-any
"""The ORM reads the cards, and Lockstep writes them. A rollback of transaction.atomic() does not undo those writes."""

from collections.abc import Iterable
from decimal import Decimal
from typing import Any

from django.db import models
from lockstep_client import Branch, account_id

from .clients import coordinators, sidecars

# The columns that cards.yaml lists as editable.
EDITABLE = ("program_id", "owner", "active")


class Program(models.Model):
    """This table is not replicated. Migrations give every region the same rows."""

    name = models.CharField(max_length=50)


class Card(models.Model):
    program = models.ForeignKey(Program, on_delete=models.PROTECT)
    owner = models.CharField(max_length=100)
    active = models.BooleanField(default=True)
    balance = models.DecimalField(max_digits=12, decimal_places=2, default=0)

    class Meta:
        constraints = (models.CheckConstraint(condition=models.Q(balance__gte=0), name="balance_not_negative"),)

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self._loaded = self._columns()

    def refresh_from_db(self, using: str | None = None, fields: Iterable[str] | None = None, from_queryset: Any = None) -> None:
        super().refresh_from_db(using, fields, from_queryset)
        self._loaded |= self._columns(fields)

    def save(self, *, force_insert: bool = False, using: str | None = None, update_fields: Iterable[str] | None = None) -> None:
        """Sends only the changed columns, so a stale object restores nothing. After OutcomeUnknownError, save the same object again."""
        columns = self._columns(update_fields)
        if self._state.adding or force_insert:
            self.id: int = self.pk or int(sidecars().new_id())
            sidecars().open(self.id, columns)
            self._state.adding, self._state.db = False, using or "default"
        elif changed := {name: value for name, value in columns.items() if (name, value) not in self._loaded.items()}:
            if "balance" in changed:
                raise ValueError("save() cannot change a balance; use spend(), load() or transfer()")
            sidecars().change(self.id, changed)
        self._loaded |= columns

    def spend(self, key: str, amount: Decimal) -> None:
        coordinators().execute(key, [self._branch("spend", amount)], wait="settled")

    def load(self, key: str, amount: Decimal) -> None:
        coordinators().execute(key, [self._branch("load", amount)], wait="settled")

    def transfer(self, key: str, to: "Card", amount: Decimal) -> None:
        coordinators().execute(key, [self._branch("send", amount), to._branch("receive", amount)], wait="settled")

    def current_balance(self) -> Decimal:
        """Asks the card's home region. The field balance is from this region's replica, which can lag."""
        account = sidecars().read(self.id)
        if account is None:
            raise self.DoesNotExist(f"card {self.id} is not open")
        return account.decimal("balance")

    def _branch(self, name: str, amount: Decimal) -> Branch:
        return Branch("cards", name, {"card": account_id(self.id), "amount": amount})

    def _columns(self, fields: Iterable[str] | None = None) -> dict[str, object]:
        """Returns the replicated columns among fields, without loading deferred ones."""
        names = {*EDITABLE, "balance"} - self.get_deferred_fields()
        if fields is not None:
            names &= {self._meta.get_field(field).attname for field in fields}
        return {name: getattr(self, name) for name in names}
