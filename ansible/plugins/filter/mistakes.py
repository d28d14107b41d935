"""Finds typos in an inventory."""

from __future__ import annotations

import difflib
import re

DOCUMENTATION = """
name: mistakes
short_description: Validates the keys and values of hamgr_settings
description: Checks each setting against its expected type, and returns a list of error messages.
options:
  _input: {description: The settings., type: dict, required: true}
  kinds: {description: The expected type of each key., type: dict, required: true}
"""

KINDS = {
    "number": ("a number", lambda v: not isinstance(v, bool) and re.fullmatch(r"[0-9]+", str(v))),
    "time": ("a time such as 30s or 12h", lambda v: re.fullmatch(r"(?=.)([0-9]{1,5}d)?([0-9.]+(ns|us|µs|ms|s|m|h))*|0", str(v))),
    "switch": ("true or false", lambda v: isinstance(v, bool) or str(v).lower() in ("true", "false")),
    "text": ("a string", lambda v: not isinstance(v, (dict, list))),
}


def mistakes(settings, kinds, within=""):
    """Returns a message for each key that hamgr does not know, and for each value that it cannot read."""
    found = []
    for key, value in settings.items():
        name = within + str(key)
        kind = kinds.get(key, kinds.get("*"))
        if kind is None:
            near = difflib.get_close_matches(str(key), kinds, 1)
            found.append(f"unknown key {name}" + (f"; do you mean {within}{near[0]}?" if near else ""))
        elif value is None:
            continue
        elif isinstance(kind, dict):
            found += mistakes(value, kind, name + ".") if isinstance(value, dict) else [f"{name} must be a mapping"]
        elif isinstance(kind, list):
            if not isinstance(value, list):
                found.append(f"{name} must be a list")
                continue
            for n, item in enumerate(value):
                found += mistakes({n: item}, {n: kind[0]}, name + ".")
        elif not KINDS[kind][1](value):
            found.append(f"{name}: {value} is not {KINDS[kind][0]}")
    return [re.sub(r"://[^\s;]*", "://...", message) for message in found]  # The URL of a webhook is a secret.


def misspelt(names, known):
    """Returns a message for each variable whose name is almost that of a known one. Others may be the inventory's own."""
    found = []
    for name in sorted(set(names) - set(known)):
        near = difflib.get_close_matches(name, known, 1, 0.9)
        if near:
            found.append(f"unknown variable {name}; do you mean {near[0]}?")
    return found


class FilterModule:
    """The filters."""

    def filters(self):
        return {"mistakes": mistakes, "misspelt": misspelt}
