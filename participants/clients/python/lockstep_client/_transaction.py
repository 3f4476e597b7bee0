"""The parts of a transaction, and their form in a request."""

import re
from base64 import b64encode
from collections.abc import Mapping, Sequence
from dataclasses import KW_ONLY, dataclass

from ._json import Json, encode


@dataclass(frozen=True)
class Branch:
    """A branch of a registered participant, or of the service at a URL.

    Its id defaults to its position, from "1". Its try follows the tries of the ids in after, and with use_results gets their responses.
    """

    participant: str
    name: str
    payload: Mapping[str, object]
    _: KW_ONLY
    id: str = ""
    after: Sequence[str] = ()
    use_results: bool = False


@dataclass(frozen=True)
class Message:
    """A message that is delivered at least once if the transaction commits.

    With ignore_body, status 200 delivers it even if the answer's body contains FAILURE or ONGOING.
    """

    id: str
    url: str
    payload: Mapping[str, object]
    _: KW_ONLY
    ignore_body: bool = False


def key_fields(key: str) -> Json:
    """Takes the hash tag from the key itself. As a separate argument, it could differ in a repeat, which would then be charged again."""
    if not key.strip():
        raise ValueError("the idempotency key must not be empty; without it a repeat would start a second transaction")
    if tagged := re.fullmatch(r"\{([^{}]+)\}(.+)", key, re.DOTALL):
        return {"hash_tag": tagged[1], "idempotency_key": tagged[2]}
    return {"idempotency_key": key}


def branch_fields(branch: Branch, position: int) -> Json:
    base = branch.participant.rstrip("/") if "://" in branch.participant else f"lockstep://{branch.participant}"
    return {
        "id": branch.id or str(position),
        "payload": b64encode(encode(branch.payload)).decode(),
        "after": [branch.after] if isinstance(branch.after, str) else list(branch.after),
        "use_results": branch.use_results,
        **{f"{call}_url": f"{base}/{branch.name}/{call}" for call in ("try", "confirm", "cancel")},
    }


def message_fields(message: Message) -> Json:
    fields: Json = {"id": message.id, "url": message.url, "payload": b64encode(encode(message.payload)).decode()}
    if message.ignore_body:  # An older coordinator refuses a request with this field.
        fields["ignore_body"] = True
    return fields
