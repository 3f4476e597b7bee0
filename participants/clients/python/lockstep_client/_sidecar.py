"""The sidecar's routes."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any
from urllib.parse import quote

from ._account import Account, AccountId, account_id
from ._endpoint import Request, Response
from ._errors import RequestRejectedError
from ._json import Json, encode
from ._outcome import explain
from ._regions import Regions, unexpected

_REJECTIONS = {400: "invalid_argument", 404: "not_found", 409: "conflict", 413: "invalid_argument", 422: "invalid_argument", 501: "unimplemented"}


@dataclass(frozen=True)
class Adoption:
    """The result of an adoption. Repeat it until it is complete. details is the sidecar's whole answer."""

    rows: int
    adopted: int
    undelivered: int
    complete: bool
    left_behind: tuple[str, ...]
    details: Mapping[str, Any]


class Sidecar(Regions):
    """The sidecars of one file. Each method may raise RequestRejectedError or OutcomeUnknownError. Share one among all threads."""

    def new_id(self, *, timeout: float | None = None) -> str:
        """Returns an id that no region has handed out."""
        return str(self._call(Request("POST", "/ids", writes=False), lambda response: _result(response, "id"), timeout)["id"])

    def open(self, account: AccountId, row: Mapping[str, object] | None = None, *, timeout: float | None = None) -> None:
        """Creates a row in every region. A repeat with the same id and row changes nothing."""
        self._call(Request("POST", "/accounts", encode({"id": _text(account), "row": row or {}})), _done, timeout)

    def read(self, account: AccountId, *, timeout: float | None = None) -> Account | None:
        """Returns None if the account is not open."""
        return self._call(Request("GET", _path(account), writes=False), _account, timeout)

    def row(self, table: str, row_id: AccountId, *, timeout: float | None = None) -> Account | None:
        """Reads a row of a file with tables. Returns None if it does not exist."""
        return self._call(Request("GET", f"/tables/{_segment(table)}/{_segment(_text(row_id))}", writes=False), _account, timeout)

    def change(self, account: AccountId, row: Mapping[str, object], *, timeout: float | None = None) -> None:
        """Sets editable columns in every region."""
        self._call(Request("PATCH", _path(account), encode({"row": row})), _done, timeout)

    def close(self, account: AccountId, *, timeout: float | None = None) -> None:
        """Closes an empty account permanently."""
        self._call(Request("POST", _path(account) + "/close"), _done, timeout)

    def adopt(self, *, timeout: float = 3600) -> Adoption:
        """Adopts the existing rows at the first URL. It never fails over, because another region has other rows."""
        answer = self._repeat(self._endpoints[:1], Request("POST", "/adoption"), lambda response: _result(response, "adopted"), timeout, timeout)
        complete = answer.get("complete", answer["undelivered"] == 0)
        return Adoption(answer["rows"], answer["adopted"], answer["undelivered"], complete, tuple(answer.get("left_behind") or ()), answer)


def _text(account: AccountId) -> str:
    return account_id(*account) if isinstance(account, tuple) else account_id(account)


def _path(account: AccountId) -> str:
    return "/accounts/" + _segment(_text(account))


def _segment(text: str) -> str:
    return quote(text, safe="").replace(".", "%2E")


def _is_problem(response: Response) -> bool:
    """Tells the sidecar's own errors from a proxy's, whose 404 says nothing about an account."""
    return response.json.get("status") == response.status and "detail" in response.json


def _failure(response: Response) -> Exception:
    if not _is_problem(response) or response.status not in _REJECTIONS:
        return unexpected(response)
    message, code = explain(response.json["detail"])
    return RequestRejectedError(code or _REJECTIONS[response.status], message)


def _done(response: Response) -> None:
    if response.status != 204:
        raise _failure(response)


def _result(response: Response, required: str) -> Json:
    if response.status != 200 or required not in response.json:
        raise _failure(response)
    return response.json


def _account(response: Response) -> Account | None:
    if response.status == 404 and _is_problem(response):
        return None
    answer = _result(response, "row")
    return Account(answer["id"], answer["row"], tuple(answer.get("unsettled") or ()), answer.get("failed_region"))
