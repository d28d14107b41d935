package command

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// synonym points the verbs of virsh, qm and systemctl to the command that does the same job in hamgr.
type synonym struct {
	verbs   string // separated by spaces
	command string // the path below the command that the verb was given to; empty if hamgr leaves the job to virsh
	hint    string // replaces "did you mean"
}

var synonyms = []synonym{
	{verbs: "restart reset", command: "reboot"},
	{verbs: "shutdown poweroff halt destroy kill", command: "stop"},
	{verbs: "boot poweron up run", command: "start"},
	{verbs: "resize blockresize extend", command: "grow"},
	{verbs: "ls ps show info state domstate dominfo is-active", command: "status"},
	{verbs: "health", command: "status", hint: "did you mean status --check?"},
	{verbs: "log logs journal history", command: "events"},
	{verbs: "terminal attach", command: "console"},
	{verbs: "enable add", command: "protect"},
	{verbs: "disable", command: "unprotect"},
	{verbs: "delete remove rm undefine", command: "unprotect",
		hint: "hamgr deletes no guests; run hamgr unprotect GUEST, and then use virsh"},
	{verbs: "evacuate maintenance cordon", command: "drain"},
	{verbs: "uncordon", command: "undrain"},
	{verbs: "hosts host nodes", command: "node list"},
	{verbs: "alarms", command: "alarm list"},
	{verbs: "domblklist disk", command: "disks"},
	{verbs: "reload daemon-reload", command: "config reload"},
	{verbs: "init", command: "cluster init"},
	{verbs: "vzdump dump save", command: "backup"},
	{verbs: "snapshot-create snapshot-create-as", command: "snapshot create"},
	{verbs: "snapshot-list listsnapshot snapshots", command: "snapshot list"},
	{verbs: "snapshot-revert revert", command: "snapshot revert"},
	{verbs: "snapshot-delete delsnapshot", command: "snapshot delete"},
	{verbs: "attach-disk detach-disk attach-device detach-device", command: "solo",
		hint: "run it as hamgr solo GUEST -- virsh ..."},
	{verbs: "edit set setmem setmaxmem setvcpus suspend pause resume dumpxml define create clone",
		hint: "use virsh for that, on the host that hamgr status shows"},

	// These apply to groups of commands, such as hamgr node.
	{verbs: "ls show status", command: "list"},
	{verbs: "list ls get cat", command: "show"},
	{verbs: "list ls", command: "status"},
	{verbs: "rm delete del", command: "remove"},
	{verbs: "rm delete del remove", command: "revoke"},
	{verbs: "rm del remove", command: "delete"},
	{verbs: "rollback restore", command: "revert"},
	{verbs: "add new take", command: "create"},
	{verbs: "create new", command: "init"},
	{verbs: "check test validate", command: "reload", hint: "to check the configuration, run hamgr serve --check"},
}

// synonymHint returns the advice for a verb of another tool, or "" if c has no command for it.
func synonymHint(c *cobra.Command, verb string) string {
	for _, s := range synonyms {
		if !slices.Contains(strings.Fields(s.verbs), strings.ToLower(verb)) {
			continue
		}
		sub, rest, err := c.Find(strings.Fields(s.command))
		switch {
		case err != nil, len(rest) > 0, sub == c && c.HasParent():
		case s.hint != "":
			return s.hint
		default:
			return "did you mean " + s.command + "?"
		}
	}
	return ""
}
