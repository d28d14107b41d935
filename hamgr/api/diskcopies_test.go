package api

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/hamgr/hamgr/test/check"
)

func TestDisksListsUnknownHosts(t *testing.T) {
	w := worldAfter(t)
	w.set(func() { w.live["h2"] = "silent" })
	w.nodes["h4"].agent.broken = errors.New("input/output error")
	g, err := w.client("h1").Disks(t.Context(), "web1", nil)
	check.Must(t, err)
	var got []string
	for _, c := range g.Copies {
		got = append(got, fmt.Sprintf("%s %s %s %s", c.Host, c.Role, c.State, c.Problem))
	}
	want := []string{"h1  outdated ", "h2 primary unknown h2 is unreachable", "h3  outdated ", "h4  unknown input/output error"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
