package virsh

import (
	"slices"
	"strings"
	"testing"
)

func TestCommandNamesOnlyItsGuests(t *testing.T) {
	for _, c := range []struct {
		args    []string
		domains []string
		urgent  bool
	}{
		{args: nil},
		{args: []string{"list"}},
		{args: []string{"list", "--all"}},
		{args: []string{"-c"}},
		{args: []string{"domstate", "--domain"}},
		{args: []string{"domstate", "web1"}, domains: []string{"web1"}},
		{args: []string{"domstate", "--reason", "web1"}, domains: []string{"web1"}},
		{args: []string{"domstate", "my guest"}, domains: []string{"my guest"}},
		{args: []string{"-q", "suspend", "web1"}, domains: []string{"web1"}, urgent: true},
		{args: []string{"--quiet", "domfsfreeze", "web1", "/home"}, domains: []string{"web1"}, urgent: true},
		{args: []string{"-c", "qemu:///system", "domfsthaw", "7"}, domains: []string{"7"}, urgent: true},
		{args: []string{"-qc", "qemu:///system", "resume", "web1"}, domains: []string{"web1"}},
		{args: []string{"-ctest:///default.xml", "resume", "web1"}, domains: []string{"web1"}},
		{args: []string{"--connect", "qemu:///system", "-k", "0", "resume", "web1"}, domains: []string{"web1"}},
		{args: []string{"--connect=qemu:///system", "resume", "web1"}, domains: []string{"web1"}},
		{args: []string{"--re", "domstate", "web1"}, domains: []string{"web1"}}, // That abbreviates --readonly.
		{args: []string{"resume", "suspend"}, domains: []string{"suspend"}},
		{args: []string{"setvcpus", "web1", "2"}, domains: []string{"web1"}},
		{args: []string{"shutdown", "--mode", "agent", "web1", "db1"}, domains: []string{"agent", "web1"}, urgent: true},
		{args: []string{"reboot", "--mode=agent", "web1", "db1"}, domains: []string{"web1"}, urgent: true},
		{args: []string{"desc", "--", "web1", "db1"}, domains: []string{"web1"}},
		{args: []string{"snapshot-delete", "db1", "--domain", "web1", "x"}, domains: []string{"web1"}},
		{args: []string{"snapshot-delete", "db1", "--domain=web1"}, domains: []string{"web1"}},
		{args: []string{"snapshot-create-as", "web1", "db1", "--quiesce"}, domains: []string{"web1"}, urgent: true},
		{args: []string{"suspend web1;; domstate\tdb1\nlist"}, domains: []string{"web1", "db1"}, urgent: true},
		{args: []string{"-q", `resume 'a; "b\'; resume "c 'd\""; resume e\ f`}, domains: []string{`a; "b\`, `c 'd"`, "e f"}},
	} {
		if got := parse(c.args); !slices.Equal(got.domains, c.domains) || got.urgent != c.urgent {
			t.Errorf("virsh %q names %q, urgent %v; want %q, %v", c.args, got.domains, got.urgent, c.domains, c.urgent)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add("-qc\x00qemu:///system\x00shutdown\x00--mode\x00agent\x00web1")
	f.Add(`suspend 'a b'; resume "c\"`)
	f.Fuzz(func(t *testing.T, line string) {
		if domains := parse(strings.Split(line, "\x00")).domains; len(domains) > len(line)/2 {
			t.Errorf("%q names %d domains", line, len(domains))
		}
	})
}
