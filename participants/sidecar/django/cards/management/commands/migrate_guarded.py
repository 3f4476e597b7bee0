# mypy: allow-subclassing-any
"""The migration step of a deployment. It installs the guard each time, because a migration that rebuilds a table drops its triggers."""

import subprocess
from argparse import ArgumentParser
from typing import Any

from django.conf import settings
from django.core.management import BaseCommand, CommandError, call_command


class Command(BaseCommand):
    help = "Migrates the database, checks it against the sidecar's file, and installs the guard."

    def add_arguments(self, parser: ArgumentParser) -> None:
        parser.add_argument("--db", required=True, help="The sidecar's address of the same database.")

    def handle(self, db: str, **_options: Any) -> None:
        call_command("migrate", interactive=False)
        for step in ("check", "guard"):
            command = ["lockstep-participants", "table", step, f"--config={settings.LOCKSTEP_FILE}", f"--db={db}"]
            if subprocess.run(command, check=False).returncode != 0:  # CalledProcessError would print the database's password.
                raise CommandError(f"the database is migrated, but table {step} failed; fix the cause above, and run this command again")
