"""Client for Lockstep's coordinators and its sidecar. See docs/clients.md."""

from ._account import Account, AccountId, account_id
from ._client import Client
from ._errors import (
    AbortedError,
    KeyReusedError,
    LockstepError,
    OutcomeUnknownError,
    RefusedError,
    RequestRejectedError,
)
from ._outcome import Outcome, Phase, Refusal, RefusalCode
from ._sidecar import Adoption, Sidecar
from ._transaction import Branch, Message

__all__ = [
    "AbortedError",
    "Account",
    "AccountId",
    "Adoption",
    "Branch",
    "Client",
    "KeyReusedError",
    "LockstepError",
    "Message",
    "Outcome",
    "OutcomeUnknownError",
    "Phase",
    "Refusal",
    "RefusalCode",
    "RefusedError",
    "RequestRejectedError",
    "Sidecar",
    "account_id",
]
