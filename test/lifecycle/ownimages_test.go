package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/test/testbed"
)

func TestModelFollowsOwnImages(t *testing.T) {
	for _, c := range []struct{ host, path, want string }{
		{"h1", "/srv/hdd/a.raw", "{h1 /srv/hdd/a.raw} <nil>"},
		{"h1", testbed.DiskDir + "/g1.u/3/vda.raw", "has its own image"},
		{"h1", "/srv/hdd/a.raw" + asideSuffix, "has its own image"},
		{"h2", testbed.DiskDir + "/g1.u/3/vda.raw", "{h1 /srv/hdd/a.raw} <nil>"},
		{"h2", "/srv/hdd/g1.hamgr/vda.raw", "{h1 /srv/hdd/a.raw} <nil>"},
		{"h2", "/srv/ssd/a.raw", "{h2 /srv/ssd/a.raw} <nil>"},
	} {
		m := ownImages{"vda": {"h1", "/srv/hdd/a.raw"}}
		err := m.observe(c.host, map[string]string{"vda": c.path})
		if got := fmt.Sprint(m["vda"], err); !strings.Contains(got, c.want) {
			t.Errorf("%s on %s: got %s, want %s", c.path, c.host, got, c.want)
		}
	}
}
