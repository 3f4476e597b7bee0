"""Decodes and encodes ISO 8583 messages with pyiso8583. Reads one JSON request per line."""

import json
import sys

import iso8583
from iso8583.specs import default_ascii


def answer(request: dict[str, str]) -> dict[str, str]:
    """Returns the fields of a packed message, or packs the given fields."""
    if "packed" in request:
        fields, _ = iso8583.decode(request["packed"].encode(), default_ascii)
        return {number: value for number, value in fields.items() if number not in ("p", "1")}
    packed, _ = iso8583.encode(request, default_ascii)
    return {"packed": packed.decode()}


if __name__ == "__main__":
    for line in sys.stdin:
        print(json.dumps(answer(json.loads(line))), flush=True)
