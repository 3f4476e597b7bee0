"""The ways in which a call fails. Each error keeps its arguments, so that a task queue can pickle it."""

from ._outcome import Outcome, Refusal


class LockstepError(Exception):
    """The base of this library's errors. Do not treat it as "not paid": it includes OutcomeUnknownError."""


class OutcomeUnknownError(LockstepError):
    """No region gave a final answer in time. The request may have taken effect, or may still: repeat it with the same key."""


class AbortedError(LockstepError):
    """The transaction has aborted. Its key keeps that outcome, so another attempt needs a new key."""

    def __init__(self, outcome: Outcome) -> None:
        super().__init__(outcome)
        self.outcome = outcome

    def __str__(self) -> str:
        return f"transaction {self.outcome.gid} has aborted: {self.outcome.reason}"


class RefusedError(AbortedError):
    """The transaction has aborted because a participant refused its try."""

    def __init__(self, outcome: Outcome, refusal: Refusal) -> None:
        super().__init__(outcome)
        self.args = (outcome, refusal)
        self.refusal = refusal
        self.code = refusal.code


class RequestRejectedError(LockstepError):
    """The request is invalid or not allowed, and this call changed nothing. An earlier call with the same key is unaffected."""

    def __init__(self, code: str, message: str) -> None:
        super().__init__(code, message)
        self.code = code
        self.message = message

    def __str__(self) -> str:
        return self.message if self.message.startswith(self.code) else f"{self.code}: {self.message}"


class KeyReusedError(RequestRejectedError):
    """The key belongs to a transaction with other contents. Client.lookup returns that transaction."""
