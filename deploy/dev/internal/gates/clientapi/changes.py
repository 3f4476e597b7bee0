"""Prints the breaking changes to lockstep_client between two directories: changes.py RELEASED CURRENT."""

import sys

import griffe

released, current = (griffe.load("lockstep_client", search_paths=[path], try_relative_path=False, resolve_aliases=True) for path in sys.argv[1:])
for breakage in griffe.find_breaking_changes(released, current):
    subject = breakage.obj.path
    if isinstance(breakage.old_value, griffe.Parameter):
        subject += f"({breakage.old_value.name})"
    elif isinstance(breakage.new_value, griffe.Parameter):
        subject += f"({breakage.new_value.name})"
    print(f"{subject}: {breakage.kind.value}")
