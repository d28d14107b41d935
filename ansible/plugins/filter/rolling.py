"""Plans a rolling reboot from the output of hamgr status.

A running guest can move to the same or a newer QEMU, but never to an older one. A guest that reaches the only updated
host therefore has no backup host. These filters keep guests on the old version until two hosts have the new one.
"""

from __future__ import annotations

import json
import re
from dataclasses import dataclass

DOCUMENTATION = """
name: reboot_plan
short_description: Orders the hosts of a rolling reboot, and predicts when guests will have no replica
description: Returns the hosts in order, and a warning for each step during which guests are not protected.
options:
  _input: {description: The output of hamgr status., type: dict, required: true}
  hosts: {description: "For each host: its node, whether it reboots, and the QEMU version that it installs.", type: list, required: true}
"""


def parse(version):
    """Returns a version such as 11.1.3 as a tuple, which is empty if the version is unknown."""
    return tuple(int(n) for n in re.findall(r"[0-9]+", str(version or ""))[:3])


@dataclass
class Guest:
    """A guest that is running under hamgr."""

    name: str
    primary: str
    backup: str
    pair: tuple  # the only hosts that it may use, if its backup host is pinned
    qemu: tuple
    memory: int
    replicates_memory: bool
    function: bool


class Cluster:
    """The hosts and guests of a status. If any host's QEMU version is unknown, all versions count as equal."""

    def __init__(self, status):
        hosts = [n for n in status["nodes"] if not n.get("witness")]
        self.knows_versions = bool(hosts) and all(n.get("qemu_version") for n in hosts)
        self.qemu = {n["name"]: self.version(n.get("qemu_version")) for n in hosts}
        self.usable = [n["name"] for n in hosts if not n.get("drained")]
        self.free = {n["name"]: n.get("memory_free_bytes", 0) for n in hosts}
        self.shortages = {s["node"]: s["guests"] for s in status.get("shortages") or []}
        self.guests = [self.guest(p) for p in status.get("protections") or [] if p["phase"] not in ("off", "lost")]

    def version(self, text):
        return parse(text) if self.knows_versions else ()

    def guest(self, p):
        running = self.version((p.get("stats") or {}).get("qemu_version")) or self.qemu.get(p["primary"], ())
        function = bool(p.get("function"))
        return Guest(
            name=p["domain"],
            primary=p["primary"],
            backup=p.get("backup", ""),
            pair=(p["primary"], p["pinned_backup"]) if p.get("pinned_backup") else (),
            qemu=() if function else running,
            memory=p.get("memory_bytes", 0),
            replicates_memory=not function and p.get("mode") != "restart",
            function=function,
        )

    def holders(self, guest, version, without=()):
        """Returns the hosts that could run the guest or hold its replica while it runs on a QEMU version."""
        allowed = [h for h in self.usable if h not in without and (not guest.pair or h in guest.pair)]
        return [h for h in allowed if not guest.replicates_memory or self.qemu[h] >= version]

    def safe_on(self, guest, host, down=""):
        """Returns whether the guest can move to a host without a reboot, and will find a backup host from there."""
        if host not in self.holders(guest, guest.qemu, [down]) or self.qemu[host] < guest.qemu:
            return False
        return bool(self.holders(guest, self.qemu[host], [host, down]))

    def exposed(self, down):
        """Returns the reason for each guest that loses its replica for as long as a host is down."""
        reasons = {name: "the other hosts lack the capacity" for name in self.shortages.get(down, [])}
        for guest in self.guests:
            holders = self.holders(guest, guest.qemu)
            if down not in holders or len(holders) > 2:
                continue
            if len(self.usable) < 3:
                reasons[guest.name] = "the cluster has fewer than three hosts in service"
            elif guest.pair:
                reasons[guest.name] = "the backup host is pinned"
            else:
                reasons[guest.name] = "the remaining hosts have an older QEMU"
        return reasons

    def stranded(self):
        """Returns the guests for which all other hosts have too old a QEMU."""
        def others(guest, version):
            return self.holders(guest, version, [guest.primary])

        return [g.name for g in self.guests if others(g, ()) and not others(g, g.qemu)]

    def warnings(self, down):
        """Describes what the reboot of a host means for the guests."""
        by_reason = {}
        for name, reason in sorted(self.exposed(down).items()):
            by_reason.setdefault(reason, []).append(name)
        found = [f"no replica of {', '.join(names)} while {down} reboots, because {why}" for why, names in by_reason.items()]
        for guest in self.guests:
            targets = [self.qemu[h] for h in self.holders(guest, (), [down])]
            if guest.primary != down or not targets or max(targets) >= guest.qemu:
                continue
            if guest.replicates_memory:
                found.append(f"{guest.name} cannot leave {down}, because all other hosts have an older QEMU")
            else:
                found.append(f"{guest.name} must reboot to leave {down}, because all other hosts have an older QEMU")
        return found


def reboot_plan(status, hosts):
    """Returns the order of the hosts, and the warnings for a reboot in that order.

    Hosts that get a new QEMU come first, so that the guests of a host that already has it can leave that host.
    """
    cluster = Cluster(status)
    order = sorted(hosts, key=lambda h: not h.get("qemu"))
    warnings = [f"no replica of {name} until a second host has its QEMU version" for name in cluster.stranded()]
    done = set()
    for host in (h for h in order if h["reboots"]):
        node = host["node"]
        warnings += cluster.warnings(node)
        if host.get("qemu") and node in cluster.qemu:
            cluster.qemu[node] = cluster.version(host["qemu"])
        done.add(node)
        for guest in cluster.guests:
            if guest.primary in done and not guest.function and cluster.safe_on(guest, guest.primary):
                guest.qemu = cluster.qemu[guest.primary]  # it has moved back
    return {"order": order, "warnings": warnings}


def reboot_step(status):
    """Describes the reboot of the host that reported the status.

    rolling:   all hosts report their QEMU version, so their hamgr can replicate to a newer QEMU
    behind:    another host has a newer QEMU than this one
    outdated:  the guests here whose QEMU has been replaced on this host
    stranded:  the guests that cannot be protected until another host is updated
    exposed:   the guests that will have no replica while this host is down
    detours:   the moves that must precede the drain, because a guest's backup host is the wrong place for it
    """
    cluster, node = Cluster(status), status["node"]
    detours = []
    for guest in cluster.guests:
        if guest.primary != node or cluster.safe_on(guest, guest.backup, node):
            continue
        targets = [h for h in cluster.usable if cluster.safe_on(guest, h, node)]
        if targets:
            target = max(targets, key=cluster.free.get)
            cluster.free[target] -= guest.memory
            detours.append({"guest": guest.name, "to": target})
    here = [p for p in status.get("protections") or [] if p["primary"] == node]
    return {
        "rolling": cluster.knows_versions,
        "behind": node in cluster.qemu and cluster.qemu[node] < max(cluster.qemu.values()),
        "outdated": [p["domain"] for p in here if (p.get("stats") or {}).get("qemu_replaced")],
        "stranded": cluster.stranded(),
        "exposed": sorted(cluster.exposed(node)),
        "detours": detours,
    }


def reboot_returns(status, origins):
    """Splits the guests that are away from their original host into those that can move back, and those that must wait."""
    cluster = Cluster(status)
    away = [g for g in cluster.guests if origins.get(g.name, g.primary) != g.primary]
    moves = [{"guest": g.name, "to": origins[g.name]} for g in away if cluster.safe_on(g, origins[g.name])]
    return {"moves": moves, "waiting": [g.name for g in away if not cluster.safe_on(g, origins[g.name])]}


def reboot_drain_flags(first, solo):
    """Returns the flags that decide what the drain does, given the dry run without them. Its staying guests leave too.

    Stopped guests stay on the host.
    """
    plan = first.get("plan") or []
    staying = [g["domain"] for g in plan if g.get("stays") and not g.get("off")]
    if solo:
        return ["--until-restart"]
    keep = ["--keep-stopped"] if any(g.get("off") for g in plan) else []
    return keep + [f"--allow-no-replica={name}" for name in staying]


def reboot_broken_rules(dry_run):
    """Describes the guests' rules that a drain would break, given the registered result of its dry run."""
    if dry_run["rc"] != 0:
        return ["cannot be predicted: " + dry_run["stderr"]]
    plan = json.loads(dry_run["stdout"]).get("plan") or []
    return [f"{guest['domain']}: {rule['effect']}" for guest in plan if not guest.get("off") for rule in guest.get("breaks") or []]


def reboot_consent_flags(shown):
    """Returns the flags that limit a drain to the harm that a dry run has announced."""
    flags = ["--only-allowed"]
    for name, harm in sorted(shown["consent"].get("guests", {}).items()):
        flags += [f"--allow-{kind.replace('_', '-')}={name}" for kind in ("reboot", "no_replica") if harm.get(kind)]
    return flags


class FilterModule:
    """The filters."""

    def filters(self):
        drains = (reboot_drain_flags, reboot_consent_flags, reboot_broken_rules)
        return {f.__name__: f for f in (reboot_plan, reboot_step, reboot_returns, *drains)}
