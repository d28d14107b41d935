package testbed

import (
	"os"
	"testing"

	"github.com/hamgr/hamgr/test/lab"
)

// own makes a lab for one test, and waits until so many nodes are alive.
func own(t *testing.T, o Options, nodes int) *Bed {
	t.Helper()
	if o.Kind == "" {
		o.Kind = lab.Kind(os.Getenv(hostsVariable))
	}
	o.Out, o.Progress = t.TempDir(), testLog{t}
	o.RestoreGuests = true
	b, err := Up(t.Context(), o)
	must(t, err)
	t.Cleanup(func() {
		if t.Failed() {
			showLogs(t, b)
		}
		b.Down()
	})
	must(t, b.WaitNodes(t.Context(), nodes))
	if o.Kind == lab.UML {
		must(t, b.Check(t.Context()))
	}
	return b
}

// ownGuest makes a lab for one test, with g1 on h1, protected, and a client that asks it.
func ownGuest(t *testing.T, o Options, flags ...string) (*Bed, *Client) {
	t.Helper()
	b := own(t, o, o.Hosts)
	must(t, b.StartGuest(t.Context(), "h1", 128))
	return b, protect(t, b, flags...)
}
