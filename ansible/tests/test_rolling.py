"""Tests the planning of a rolling reboot. Run it with python3, or through go test ./test/install."""

import itertools
import json
import pathlib
import re
import sys
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "plugins" / "filter"))
from rolling import reboot_broken_rules, reboot_consent_flags, reboot_drain_flags, reboot_plan, reboot_returns, reboot_step  # noqa: E402

OLD, NEW = "10.0.2", "10.0.13"


def guest(primary, backup, version=OLD, **more):
    fields = {"domain": "g1", "phase": "protected", "mode": "buffer", "primary": primary, "backup": backup}
    return {**fields, "stats": {"qemu_version": version}, **more}


def status(versions, *guests, node="h1", **more):
    nodes = [{"name": f"h{i + 1}", "qemu_version": v, "witness": v == "witness"} for i, v in enumerate(versions)]
    return {"node": node, "nodes": nodes, "protections": list(guests), **more}


def hosts(*pending):
    return [{"node": f"h{i + 1}", "reboots": True, "qemu": v} for i, v in enumerate(pending)]


class Plan(unittest.TestCase):
    def warnings(self, s, *pending):
        return reboot_plan(s, hosts(*pending))["warnings"]

    def test_three_hosts_need_no_warning(self):
        self.assertEqual(self.warnings(status([OLD] * 3, guest("h1", "h2")), NEW, NEW, NEW), [])

    def test_two_hosts_and_a_witness(self):
        got = self.warnings(status([OLD, OLD, "witness"], guest("h1", "h2")), NEW, NEW, "")
        why = "reboots, because the cluster has fewer than three hosts in service"
        self.assertEqual(got, [f"no replica of g1 while h1 {why}", f"no replica of g1 while h2 {why}"])

    def test_pinned_backup_host(self):
        got = self.warnings(status([OLD] * 3, guest("h1", "h3", pinned_backup="h3")), NEW, NEW, NEW)
        self.assertEqual(got, [f"no replica of g1 while {h} reboots, because the backup host is pinned" for h in ("h1", "h3")])

    def test_lack_of_capacity(self):
        s = status([OLD] * 3, guest("h1", "h2"), shortages=[{"node": "h2", "guests": ["g1"]}])
        self.assertEqual(self.warnings(s, NEW, NEW, NEW), ["no replica of g1 while h2 reboots, because the other hosts lack the capacity"])

    def test_updated_host_goes_last(self):
        s = status([NEW, OLD, OLD], guest("h1", "", NEW, phase="solo"))
        plan = reboot_plan(s, hosts("", NEW, NEW))
        self.assertEqual([h["node"] for h in plan["order"]], ["h2", "h3", "h1"])
        self.assertEqual(plan["warnings"], ["no replica of g1 until a second host has its QEMU version"])
        self.assertEqual(reboot_step(s)["stranded"], ["g1"])

    def test_guest_in_restart_mode_must_reboot(self):
        got = self.warnings(status([NEW, OLD, OLD], guest("h1", "h2", NEW, mode="restart")), "")
        self.assertEqual(got, ["g1 must reboot to leave h1, because all other hosts have an older QEMU"])

    def test_older_hamgr_reports_no_version(self):
        s = status([NEW, None, OLD], guest("h2", "h3"))
        self.assertFalse(reboot_step(s)["rolling"])
        self.assertEqual(reboot_returns(s, {"g1": "h1"})["moves"], [{"guest": "g1", "to": "h1"}])


class Update(unittest.TestCase):
    def test_guest_always_has_a_backup_host(self):
        """Follows the playbook on three to five hosts, from every placement, with the worst choice of backup hosts."""
        for count in (3, 4, 5):
            for primary, backup in itertools.permutations(range(count), 2):
                with self.subTest(hosts=count, primary=primary, backup=backup):
                    self.update([f"h{i + 1}" for i in range(count)], f"h{primary + 1}", f"h{backup + 1}")

    def update(self, names, primary, backup):
        versions, origin, origins = dict.fromkeys(names, OLD), primary, {}

        def choose_backup(down):
            fit = [h for h in names if h not in (primary, down) and (versions[h] == NEW or versions[primary] == OLD)]
            self.assertTrue(fit, f"the guest on {primary} has no backup host while {down or 'no host'} is down")
            return max(fit, key=lambda h: versions[h] == NEW)

        def now(node):
            return status([versions[h] for h in names], guest(primary, backup, versions[primary]), node=node)

        for host in names:
            if primary == host:
                origins.setdefault("g1", host)
                detours = reboot_step(now(host))["detours"]
                primary = detours[0]["to"] if detours else backup
            backup = choose_backup(host)
            versions[host] = NEW
            for move in reboot_returns(now(host), origins)["moves"]:
                primary = move["to"]
            backup = choose_backup("")
        self.assertEqual(primary, origin)


class Drain(unittest.TestCase):
    PLAN = [{"domain": "g1"}, {"domain": "large", "stays": "no other host can take its next replica"}]

    def test_only_the_staying_guest_loses_its_replica(self):
        self.assertEqual(reboot_drain_flags({"plan": self.PLAN, "consent": {}}, False), ["--allow-no-replica=large"])
        self.assertEqual(reboot_drain_flags({"plan": self.PLAN[:1], "consent": {}}, False), [])
        self.assertEqual(reboot_drain_flags({"plan": self.PLAN, "consent": {}}, True), ["--until-restart"])

    def test_stopped_guests_stay(self):
        plan = [{"domain": "old", "off": True, "stays": "no host has space", "breaks": [{"effect": "it will leave h1"}]}]
        self.assertEqual(reboot_drain_flags({"plan": plan, "consent": {}}, False), ["--keep-stopped"])
        self.assertEqual(reboot_broken_rules({"rc": 0, "stdout": json.dumps({"plan": plan})}), [])

    def test_broken_rules_are_named(self):
        plan = [{"domain": "web", "breaks": [{"option": "prefer", "effect": "it will leave h1"}]}, {"domain": "db"}]
        self.assertEqual(reboot_broken_rules({"rc": 0, "stdout": json.dumps({"plan": plan})}), ["web: it will leave h1"])
        self.assertEqual(reboot_broken_rules({"rc": 0, "stdout": "{}"}), [])
        self.assertEqual(reboot_broken_rules({"rc": 5, "stderr": "no leader"}), ["cannot be predicted: no leader"])

    def test_consent_is_that_of_the_shown_plan(self):
        guests = {"a": {"sync": True}, "b": {"reboot": True, "no_replica": True}}
        self.assertEqual(
            reboot_consent_flags({"consent": {"guests": guests}}), ["--only-allowed", "--allow-reboot=b", "--allow-no-replica=b"]
        )
        self.assertEqual(reboot_consent_flags({"consent": {}}), ["--only-allowed"])

    def test_playbook_runs_the_plan_that_it_shows(self):
        playbook = (pathlib.Path(__file__).resolve().parents[1] / "roles/hamgr/tasks/reboot.yml").read_text()
        commands = {name: argv for argv, name in re.findall(r"argv: (.*)\n +register: (\w+)", playbook)}
        self.assertRegex(commands["hamgr_shown"], r"'--dry-run', '-o', 'json'\] \+ hamgr_drain_flags }}")
        self.assertRegex(commands["hamgr_drained"], r"'json'\] \+ hamgr_drain_flags \+ hamgr_consent_flags }}")
        self.assertNotIn("--until-restart", commands["hamgr_drained"])

    def test_no_drain_is_unlimited(self):
        for name in ("reboot.yml", "restart.yml"):
            playbook = (pathlib.Path(__file__).resolve().parents[1] / "roles/hamgr/tasks" / name).read_text()
            drains = [task for task in playbook.split("- name:") if "--yes" in task and "--until-restart" in task]
            self.assertEqual(["consent_flags" in task for task in drains], [True], name)


if __name__ == "__main__":
    unittest.main()
