"""Each region has its own database, and lists its own addresses first."""

import os
from pathlib import Path

import dj_database_url

INSTALLED_APPS = ["cards"]
DEFAULT_AUTO_FIELD = "django.db.models.BigAutoField"
DATABASES = {"default": dj_database_url.parse(os.environ["DATABASE_URL"])}

LOCKSTEP_FILE = Path(__file__).resolve().parent.parent / "cards.yaml"
# URLs with commas between them. A migration needs neither.
LOCKSTEP_COORDINATORS = os.environ.get("COORDINATOR_URLS", "")
LOCKSTEP_SIDECARS = os.environ.get("SIDECAR_URLS", "")
