package agent

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
)

func TestReusedCopyIsNotListedAsFailed(t *testing.T) {
	p := core.Protection{Order: core.Order{UUID: "u"}, Owner: core.Owner{Primary: "h1", Backup: "h2"}}
	s, dir := core.State{Protections: map[string]core.Protection{"g1": p}}, t.TempDir()
	for _, c := range []struct {
		name, host, uuid, missing string
		want                      bool
	}{
		{"resynced in place", "h2", "u", "/g1.u/1/vda.raw", true},
		{"superseded", "h3", "u", "/g1.u/1/vda.raw", true},
		{"lost on the guest's host", "h1", "u", "/g1.u/1/vda.raw", false},
		{"a user's image", "h2", "u", "/vda.raw", false},
		{"an unknown guest", "h2", "v", "/g1.v/1/vda.raw", false},
	} {
		images := image.GuestImages{UUID: c.uuid, Paths: []string{dir + c.missing}}
		if got := isLeftover(diskstore.Store{Host: c.host, Dir: dir}, "g1", images, s); got != c.want {
			t.Errorf("%s: got leftover = %v, want %v", c.name, got, c.want)
		}
	}
}
