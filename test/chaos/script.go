package main

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hamgr/hamgr/internal/catalogue"
)

// choose returns the catalogue's faults for a kind of host. If names are given, it returns only those faults
// and groups.
func choose(all []catalogue.Fault, kind string, names []string) (out []catalogue.Fault, err error) {
	for _, f := range all {
		if f.SupportsHost(kind) && (len(names) == 0 || slices.Contains(names, f.Name) || slices.Contains(names, f.Group)) {
			out = append(out, f)
		}
	}
	for _, n := range names {
		if n == "" || !slices.ContainsFunc(out, func(f catalogue.Fault) bool { return f.Name == n || f.Group == n }) {
			return nil, fmt.Errorf("there is no fault %q for %s hosts; chaos -list shows them", n, kind)
		}
	}
	return out, nil
}

// withoutStandbys returns the faults without the roles in which they need a standby QEMU.
func withoutStandbys(faults []catalogue.Fault) (out []catalogue.Fault) {
	for _, f := range faults {
		if f.On = slices.DeleteFunc(slices.Clone(f.On), f.NeedsStandby); len(f.On) > 0 {
			out = append(out, f)
		}
	}
	return out
}

func named(all []catalogue.Fault, name string) (catalogue.Fault, error) {
	i := slices.IndexFunc(all, func(f catalogue.Fault) bool { return f.Name == name })
	if i < 0 {
		return catalogue.Fault{}, fmt.Errorf("there is no fault %q; chaos -list shows them", name)
	}
	return all[i], nil
}

// mayEnd reports whether the fault may terminate the guest or the replica on that host.
func mayEnd(f catalogue.Fault, what string) bool { return slices.Contains(f.Ends, what) }

// local reports whether a shell on the host undoes the fault, without using the network.
func local(f catalogue.Fault) bool { return f.Undo != "" && !f.Power && !f.Wish }

// prelude returns the start of a fault's script for a guest. id distinguishes the fault's state from that of others.
func prelude(f catalogue.Fault, s catalogue.Site, guest, id string) string {
	s.Domain = guest
	return f.Prelude(s, id)
}

// script does the fault. Where the host itself undoes it, that is left to a shell there, which says in
// $dir/says what became of it; result reads that.
func script(f catalogue.Fault, prelude string, lasts time.Duration) string {
	var b strings.Builder
	b.WriteString(prelude)
	for _, n := range f.Needs {
		fmt.Fprintf(&b, "command -v %s >/dev/null || { echo 'this host has no %s' >&2; exit 1; }\n", n, n)
	}
	fmt.Fprintf(&b, "act() {\n%s\n}\n", catalogue.Indent(f.Do))
	b.WriteString("mkdir -p $dir || exit 1\ntrap '' HUP\n")
	if !local(f) {
		return b.String() + "act\n"
	}
	fmt.Fprintf(&b, "undo() {\n%s\n}\n", catalogue.Indent(f.Undo))
	fmt.Fprintf(&b, "(act && echo done || { echo failed; exit; }; sleep %.3f; undo && echo undone || echo stuck) </dev/null >$dir/says 2>&1 &\n", lasts.Seconds())
	return b.String()
}

// result prints what the shell that was left behind has said so far.
func result(id string) string { return fmt.Sprintf("cat %s/%s/says\n", catalogue.StateDir, id) }

// back is a script that prints "back" once the host has rebooted and hamgr runs. A reboot empties StateDir.
func back(id string) string {
	return fmt.Sprintf("test ! -e %s/%s && systemctl -q is-active hamgr && echo back || true\n", catalogue.StateDir, id)
}
