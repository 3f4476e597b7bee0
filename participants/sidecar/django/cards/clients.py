"""The process's clients. They are shared, so that every request avoids a region that has just failed."""

from functools import cache

from django.conf import settings
from lockstep_client import Client, Sidecar


@cache
def coordinators() -> Client:
    return Client(settings.LOCKSTEP_COORDINATORS)


@cache
def sidecars() -> Sidecar:
    return Sidecar(settings.LOCKSTEP_SIDECARS)
