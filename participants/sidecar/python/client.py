"""Moves points between two members: client.py COORDINATOR_URL[,URL...] KEY FROM TO POINTS."""

import sys
from pathlib import Path

# In a checkout or a release package, the library need not be installed. For a copy of this file, see docs/clients.md.
sys.path.append(str(Path(__file__).resolve().parent / "../../clients/python"))

from lockstep_client import AbortedError, Branch, Client, Outcome, OutcomeUnknownError


def transfer(client: Client, key: str, payer: str, payee: str, points: int) -> Outcome:
    """Repeats the same request until a coordinator gives its outcome, because an error may hide a commit."""
    branches = [
        Branch("points", "redeem", {"member": payer, "points": points}, id="redeem"),
        Branch("points", "award", {"member": payee, "points": points}, id="award"),
    ]
    while True:
        try:
            return client.execute("{" + payer + "}" + key, branches, wait="settled")  # The prefix keeps it in the payer's region.
        except AbortedError as error:
            return error.outcome
        except OutcomeUnknownError as error:
            print(error, file=sys.stderr)


if __name__ == "__main__":
    urls, request_key, source, target, amount = sys.argv[1:]
    outcome = transfer(Client(urls), request_key, source, target, int(amount))
    print("PHASE_COMMITTED" if outcome.committed else outcome.phase, outcome.reason)
