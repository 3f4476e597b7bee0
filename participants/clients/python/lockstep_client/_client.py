"""The coordinators' native API."""

import math
from collections.abc import Mapping, Sequence
from typing import Literal

from ._endpoint import Request, Response
from ._errors import AbortedError, KeyReusedError, RefusedError, RequestRejectedError
from ._json import Json, encode
from ._outcome import Outcome, outcome_of
from ._regions import Regions, positive, unexpected
from ._transaction import Branch, Message, branch_fields, key_fields, message_fields

_API = "/lockstep.v1.Coordinator/"
_REJECTIONS = ("invalid_argument", "already_exists", "failed_precondition", "not_found", "unauthenticated", "permission_denied")


class Client(Regions):
    """Runs transactions, with retries and failover to other regions. Share one among all threads."""

    def execute(
        self,
        key: str,
        branches: Sequence[Branch],
        *,
        messages: Sequence[Message] = (),
        wait: Literal["decided", "settled", "finished"] = "decided",
        durability: Literal["regional", "global"] | None = None,
        labels: Mapping[str, str] | None = None,
        branch_headers: Mapping[str, str] | None = None,
        abort_after: float | None = None,
        branch_timeout: float | None = None,
        timeout: float | None = None,
    ) -> Outcome:
        """Runs a transaction once for its key, and returns only if it has committed.

        Derive the key from your own data, so that a repeat after a crash has the same key. The key "{ann}order-7" runs in ann's home region.
        The coordinator aborts a transaction that is undecided after abort_after seconds, whereas timeout only ends this call.
        It waits branch_timeout seconds (3 by default) for the answer to each try, confirm, cancel or message, and then repeats that.

        Raises RefusedError, another AbortedError, RequestRejectedError or OutcomeUnknownError.
        """
        options: Json = {"headers": branch_headers or {}}
        if durability:
            options["durability"] = f"DURABILITY_{durability.upper()}"
        if abort_after is not None:
            options["timeout_ms"] = math.ceil(1000 * positive("abort_after", abort_after))
        if branch_timeout is not None:
            options["request_timeout_ms"] = math.ceil(1000 * positive("branch_timeout", branch_timeout))
        body = {
            **key_fields(key),
            "branches": [branch_fields(branch, position) for position, branch in enumerate(branches, 1)],
            "messages": [message_fields(message) for message in messages],
            "wait": f"WAIT_{wait.upper()}",
            "labels": labels or {},
            "options": options,
        }
        outcome = self._call(Request("POST", _API + "Execute", encode(body)), _decision, timeout)
        if outcome.refusal:
            raise RefusedError(outcome, outcome.refusal)
        if outcome.aborted:
            raise AbortedError(outcome)
        return outcome

    def lookup(self, key: str, *, timeout: float | None = None) -> Outcome | None:
        """Reads the transaction of a key, and executes nothing. None does not exclude a request that is still in flight."""
        return self._call(Request("POST", _API + "Get", encode(key_fields(key)), writes=False), _state_if_known, timeout)

    def get(self, gid: str, *, timeout: float | None = None) -> Outcome | None:
        """Reads a transaction. Returns None if the gid is unknown or its outcome has expired."""
        return self._call(Request("POST", _API + "Get", encode({"gid": gid}), writes=False), _state_if_known, timeout)


def _state(response: Response) -> Outcome:
    code = response.json.get("code", "")
    if response.status // 100 == 4 and code in _REJECTIONS:
        raise (KeyReusedError if code == "already_exists" else RequestRejectedError)(code, response.json.get("message", ""))
    if response.status == 200 and (outcome := outcome_of(response.json)):
        return outcome
    raise unexpected(response)


def _state_if_known(response: Response) -> Outcome | None:
    return None if (response.status, response.json.get("code")) == (404, "not_found") else _state(response)


def _decision(response: Response) -> Outcome:
    outcome = _state(response)
    if not outcome.committed and not outcome.aborted:
        raise unexpected(response)
    return outcome
