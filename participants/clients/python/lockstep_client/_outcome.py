"""Reads a transaction's decision from a coordinator's answer."""

import re
from dataclasses import dataclass
from enum import Enum
from typing import Literal, get_args

from ._json import Json, decode_object

Phase = Literal["PHASE_PREPARED", "PHASE_RUNNING", "PHASE_COMMITTING", "PHASE_COMMITTED", "PHASE_ABORTING", "PHASE_ABORTED"]


class RefusalCode(str, Enum):
    """Lockstep's own codes. A participant may have others, so compare with ==."""

    BELOW_MIN = "below_min"
    ABOVE_MAX = "above_max"
    COLUMN_FULL = "column_full"
    OTHER_VALUE = "other_value"
    LOCKED = "locked"
    ACCOUNT_CLOSED = "account_closed"
    ACCOUNT_NOT_OPEN = "account_not_open"
    ACCOUNT_NOT_EMPTY = "account_not_empty"
    ACCOUNT_AT_RISK = "account_at_risk"
    COLUMN_NOT_ADOPTED = "column_not_adopted"
    REJECTED_VALUE = "rejected_value"
    INVALID_ARGUMENT = "invalid_argument"
    REFUSED = "refused"


@dataclass(frozen=True)
class Refusal:
    """A participant's refusal. The branch is empty if several have refused, or if only the outcome is still kept."""

    code: str
    message: str
    branch: str


@dataclass(frozen=True)
class Outcome:
    """A transaction's state. Test committed and aborted: a repeat of a long-committed transaction has an aborted phase."""

    gid: str
    phase: Phase
    committed: bool
    aborted: bool
    reason: str = ""
    cause: str = ""
    refusal: Refusal | None = None


_REFUSED = re.compile(r"url:\S* return failed: (.*)", re.DOTALL)
_REJECTED = re.compile(r"branch (\S+) rejected its try: (.*)", re.DOTALL)
# A message can quote a user's input, so nothing less than this whole text counts as a commit.
_ALREADY_COMMITTED = "already_committed: this branch was confirmed before, and its details have expired; it was not run again"


def outcome_of(answer: Json) -> Outcome | None:
    """Returns None if the answer is not a transaction."""
    if answer.get("phase") not in get_args(Phase) or "gid" not in answer:
        return None
    gid, phase, reason = answer["gid"], answer["phase"], answer.get("reason", "")
    if phase not in ("PHASE_ABORTING", "PHASE_ABORTED"):
        return Outcome(gid, phase, committed=phase in ("PHASE_COMMITTING", "PHASE_COMMITTED"), aborted=False)
    label = answer.get("labels", {}).get("lockstep.abort_cause", "unspecified")
    message, code = explain(reason)
    refusal = None
    if rejected := _REJECTED.match(reason):
        refusal = Refusal("invalid_argument", rejected[2], rejected[1])
        cause = refusal.code
    elif label != "unspecified":
        cause = label
    elif _REFUSED.match(reason):
        cause = "already_committed" if message == _ALREADY_COMMITTED else code or "refused"
    else:
        cause = "timed_out" if reason.startswith("Timeout after ") else "aborted"
    if cause == "already_committed":
        return Outcome(gid, phase, committed=True, aborted=False, reason=reason, cause=cause)
    if refusal is None and cause not in ("timed_out", "aborted"):
        refused = [branch["id"] for branch in answer.get("branches", []) if branch.get("try_status") == "refused"]
        refusal = Refusal(cause, message, refused[0] if len(refused) == 1 else "")
    return Outcome(gid, phase, committed=False, aborted=True, reason=reason, cause=cause, refusal=refusal)


def explain(reason: str) -> tuple[str, str]:
    """Returns the participant's message in a reason, and the code that it names or ""."""
    text = refused[1].strip() if (refused := _REFUSED.match(reason)) else reason
    body = decode_object(text) or decode_object(text + '"}') or {}  # The coordinator truncates a long body.
    message = str(body.get("message", text)).removeprefix("refused: ")
    named = next((code.value for code in RefusalCode if message.partition(":")[0] == code), "")
    return message, str(body.get("code") or named)
