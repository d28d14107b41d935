package core

import (
	"strings"

	"github.com/hamgr/hamgr/internal/shell"
)

// Command returns the command with which an operator accepts the harm.
func (h Hold) Command() string {
	command, guest := "hamgr drain "+shell.Arg(h.Drain), " "+shell.Arg(h.Domain)
	if h.Drain == "" {
		command, guest = "hamgr move "+shell.Arg(h.Domain)+" "+shell.Arg(h.To), ""
	}
	if h.Needs.Reboot {
		command += " --allow-reboot" + guest
	}
	if h.Needs.NoReplica {
		command += " --allow-no-replica" + guest
	}
	return command
}

func (d *decider) describeHarm(p Protection, h Harm) string {
	var list []string
	if h.Reboot {
		list = append(list, "it would be rebooted ("+p.NeedsReboot+")")
	}
	if h.NoReplica {
		list = append(list, "it would be left without a replica ("+d.whyNoNextHost(p)+")")
	} else if h.Sync {
		list = append(list, "it would have no replica until the next one is copied")
	}
	return strings.Join(list, ", and ")
}
