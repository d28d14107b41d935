package main

import (
	"fmt"
	"regexp"

	"github.com/hamgr/hamgr/test/lab"
)

// target is a kind of host on which the scenario runs.
type target struct {
	name  string // for -only, and for its directory
	title string // in the table
	lab.Distribution
	kind       lab.Kind
	updateFrom string // the suite to whose QEMU the hosts are updated; empty for the usual scenario
}

// Before 11.1, QEMU takes checkpoints only with KVM, so such a release is also tested on emulated machines.
var targets = []target{
	{"12", "Debian 12", lab.Distribution{Suite: "bookworm"}, lab.Stock, ""},
	{"13", "Debian 13", lab.Distribution{Suite: "trixie", Backports: lab.Downloaded}, lab.Stock, ""},
	{
		"13-backports", "Debian 13 with all backports", lab.Distribution{Suite: "trixie", Backports: lab.Installed},
		lab.Stock, "",
	},
	{"testing", "Debian testing", lab.Distribution{Suite: "testing"}, lab.Stock, ""},
	{"qemu-update", "Debian testing", lab.Distribution{Suite: "testing"}, lab.Stock, "unstable"},
	{"12-kvm", "Debian 12", lab.Distribution{Suite: "bookworm"}, lab.KVM, ""},
	{"13-kvm", "Debian 13", lab.Distribution{Suite: "trixie", Backports: lab.Downloaded}, lab.KVM, ""},
}

func choose(only string) (chosen []target, err error) {
	name, err := regexp.Compile("^(" + only + ")$")
	if err != nil {
		return nil, fmt.Errorf("-only: %w", err)
	}
	for _, t := range targets {
		if only == "" || name.MatchString(t.name) {
			chosen = append(chosen, t)
		}
	}
	if len(chosen) == 0 {
		return nil, fmt.Errorf("-only: no target matches %q; -help lists them", only)
	}
	return chosen, nil
}
