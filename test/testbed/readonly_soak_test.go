//go:build soak

package testbed

import (
	"fmt"
	"strings"
	"testing"
)

// hostState prints a host's domains, its definitions with hamgr's records of them, and the names of its disk copies.
// A check may create the empty directory for those.
const hostState = `virsh -q list --all --name | sort
find /etc/libvirt/qemu ` + DiskDir + `/definitions -type f -exec md5sum {} + 2>/dev/null | sort
test ! -e ` + DiskDir + ` || find ` + DiskDir + ` ! -type d | sort`

// describeCluster returns the state of all hosts, and that of the cluster.
func describeCluster(t *testing.T, b *Bed) string {
	t.Helper()
	var text strings.Builder
	for _, host := range b.Nodes() {
		fmt.Fprintf(&text, "%s:\n%s\n", host, saidOn(t, b, host, hostState))
	}

	s, err := b.Status(t.Context(), "h1")
	must(t, err)
	for _, n := range s.Nodes {
		fmt.Fprintf(&text, "%+v\n", n.Node)
	}
	for _, p := range s.Protections {
		fmt.Fprintf(&text, "%+v %+v %+v %v %q\n", p.Order, p.Owner, p.Seed, p.Moving, p.Destination)
	}
	return text.String()
}

// changesNothing runs command lines on h3. It allows for the moment that hosts take to clean up after a test replica.
func changesNothing(t *testing.T, b *Bed, lines ...string) {
	t.Helper()
	before := describeCluster(t, b)
	for _, line := range lines {
		tell(t, b, "h3", strings.Fields(line)...)
	}
	until(t, b, func() error {
		if after := describeCluster(t, b); after != before {
			return fmt.Errorf("after %q, got\n%s\nwant\n%s", lines, after, before)
		}
		return nil
	})
}

func TestQuestionsChangeNothing(t *testing.T) {
	b := running(t)
	onHost(t, b, "h3", "echo 'guests: {g1: {}}' >/run/guests.yaml")
	changesNothing(t, b, "check g1 --measure=false", "apply /run/guests.yaml --dry-run", "tune g1 --dry-run")

	tell(t, b, "h1", "protect", "g1")
	p := protectedNow(t, b)
	lines := []string{"check g1", "explain g1", "apply /run/guests.yaml --dry-run", "balance --dry-run", "chaos g1 --dry-run"}
	for _, host := range b.Nodes() {
		lines = append(lines, "drain --dry-run "+host)
		if host != p.Primary {
			lines = append(lines, "move --dry-run g1 "+host)
		}
	}
	changesNothing(t, b, lines...)
}
