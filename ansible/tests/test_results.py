"""Runs tasks of the role against a stub of hamgr, to show that their results do not depend on its wording."""

import json
import os
import pathlib
import subprocess
import tempfile
import unittest

import yaml

TASKS = pathlib.Path(__file__).resolve().parents[1] / "roles/hamgr/tasks"
STUB = """#!/bin/sh
[ "$1" = node ] && { printf %s "$NODES"; exit "${NODES_RC:-0}"; }
printf %s "$OUT"; printf %s "$ERR" >&2; exit "$RC"
"""


def nodes(*managers):
    return json.dumps([{"name": n, "state": "alive", "manager": n in managers} for n in ("h1", "h2", "h3")])


ADD = "managers.yml", "Add managers"
RELOAD = "restart.yml", "Reload the configuration"
NO_LIST = {"NODES": '{"error": {"code": "unreachable"}}', "NODES_RC": 5}

# Each case has a task, the stub's responses, and whether the task fails.
CASES = {
    "added": (ADD, {"RC": 0, "OUT": "a table"}, False),
    "added by another": (ADD, {"RC": 4, "ERR": "reworded", "NODES": nodes("h1", "h2", "h3")}, False),
    "not added": (ADD, {"RC": 4, "NODES": nodes("h1", "h2")}, True),
    "no daemon": (ADD, {"RC": 5, **NO_LIST}, True),
    "no older daemon": (ADD, {"RC": 5, "NODES_RC": 5}, True),
    "reloaded": (RELOAD, {"RC": 0, "OUT": '{"applied": [], "need_restart": []}'}, False),
    "invalid file": (RELOAD, {"RC": 1, "ERR": "reworded", "OUT": '{"error": {"detail": "invalid-config"}}'}, True),
    "another failure": (RELOAD, {"RC": 1, "OUT": '{"error": {"code": "failed"}}'}, False),
    "daemon is down": (RELOAD, {"RC": 5}, False),
}


# Each case has the registered result of hamgr node list, and the number of nodes that are called h1.
MEMBERS = [
    ({"rc": 0, "stdout": nodes()}, 1),
    ({"rc": 5, "stdout": NO_LIST["NODES"]}, 0),
    ({"rc": 5, "stdout": ""}, 0),
    ({"skipped": True}, 0),
]


PROGRAM, SETTINGS = "/usr/bin/hamgr", "/etc/hamgr/hamgr.yaml"


def reloaded(*need_restart):
    return {"rc": 0, "stdout": json.dumps({"need_restart": need_restart})}


# Each case has the changed files, the result of the reload, and whether hamgr is restarted and the host drained.
RESTARTS = [
    ([], {"skipped": True}, False, False),
    ([SETTINGS], reloaded(), False, False),
    ([SETTINGS], reloaded("epoch"), True, True),
    ([SETTINGS], {"rc": 5, "stdout": ""}, True, True),
    ([PROGRAM], {"skipped": True}, True, False),
    ([PROGRAM, SETTINGS], reloaded(), True, False),
    ([PROGRAM, SETTINGS], reloaded("epoch"), True, False),
    ([PROGRAM, SETTINGS], {"rc": 1, "stdout": '{"error": {"detail": "invalid-config"}}'}, True, False),
    ([PROGRAM, SETTINGS], reloaded("disk_dir"), True, True),
]


def find(file, name):
    return next(t for t in yaml.safe_load((TASKS / file).read_text()) if t["name"] == name)


def tasks(stub_dir):
    taken = find("check.yml", "Reject an invalid inventory")["vars"]["hamgr_taken"]
    for members, count in MEMBERS:
        variables = {"hamgr_taken": taken, "hamgr_members": members, "hamgr_self": {"name": "h1"}}
        yield {"ansible.builtin.assert": {"that": f"hamgr_taken | length == {count}"}, "vars": variables}

    restart = find("restart.yml", "Restart hamgr")
    drain = next(t for t in restart["block"] if t["name"] == "Move the host's guests away")
    for files, reload, restarts, drains in RESTARTS:
        variables = {"hamgr_newer": {"stdout": "\n".join(files), "stdout_lines": files}, "hamgr_reloaded": reload}
        for conditions, want in (restart["when"], restarts), (restart["when"] + [drain["when"]], drains):
            condition = " and ".join(f"({c})" for c in conditions)
            yield {"ansible.builtin.assert": {"that": f"({condition}) == {want}"}, "vars": variables}

    for case, ((file, name), responses, fails) in CASES.items():
        task = find(file, name)
        task.update(name=case, ignore_errors=True, environment={"PATH": f"{stub_dir}:/usr/bin:/bin", **responses})
        if "until" in task:
            task.update(retries=1, delay=0)
        yield task
        result = task["register"]
        checks = [f"{result} is not skipped", f"({result} is failed) == {fails}"]
        yield {"ansible.builtin.assert": {"that": checks}}


class Results(unittest.TestCase):
    def test_tasks(self):
        with tempfile.TemporaryDirectory() as name:
            work = pathlib.Path(name)
            (work / "hamgr").write_text(STUB)
            (work / "hamgr").chmod(0o755)
            variables = {
                **yaml.safe_load((TASKS.parent / "vars/main.yml").read_text()),
                "ansible_python_interpreter": "{{ ansible_playbook_python }}",
                "hamgr_managers": 3,
                "hamgr_nodes": {"stdout": nodes("h1", "h2")},
                "hamgr_newer": {"stdout_lines": ["/etc/hamgr/hamgr.yaml"]},
            }
            play = {"hosts": "localhost", "gather_facts": False, "vars": variables, "tasks": list(tasks(work))}
            (work / "play.yml").write_text(json.dumps([play]))
            run = subprocess.run(
                ["ansible-playbook", "-i", "localhost,", "-c", "local", work / "play.yml"],
                env={**os.environ, "ANSIBLE_HOME": name, "ANSIBLE_REMOTE_TMP": name, "LC_ALL": "C.UTF-8"},
                stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False,
            )
        self.assertEqual(run.returncode, 0, run.stdout + run.stderr)
        self.assertNotIn("conditional", run.stdout)  # A broken expression fails its task too.


if __name__ == "__main__":
    unittest.main()
