package api

import (
	"slices"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

func TestDescribePlace(t *testing.T) {
	p := core.Protection{Order: core.Order{Domain: "web1"}, Owner: core.Owner{Backup: "h2"}}
	inPool := apiv1.DiskPlace{Target: "vda", Pool: "ssd", Dir: "/srv/ssd/web1.hamgr"}
	for _, c := range []struct {
		place   apiv1.DiskPlace
		own     core.Origin
		want    string
		warning bool
	}{
		{inPool, core.Origin{}, "vda is a raw file in /srv/ssd/web1.hamgr on h2", false},
		{inPool, core.Origin{Path: "/srv/ssd/a", Format: "raw"}, "on h2", false},
		{inPool, core.Origin{Path: "/srv/ssd/a", Format: "qcow2"}, "leaves the qcow2 format, with any internal snapshots", true},
		{inPool, core.Origin{Path: "/dev/vg/a", Format: "raw"}, "leaves its LVM volume or block device, and any snapshots of that", true},
		{inPool, core.Origin{Path: "/dev/zvol/tank/a", Format: "raw"}, "leaves its ZFS volume and that volume's snapshots", true},
		{apiv1.DiskPlace{Pool: "ssd", PassedOver: "it is full", Warning: true}, core.Origin{}, "not in pool ssd (it is full)", true},
		{apiv1.DiskPlace{Pool: "ssd", PageCache: true}, core.Origin{}, "page cache can lengthen pauses and failovers)", true},
		{apiv1.DiskPlace{Overlay: true, Dir: "/disks"}, core.Origin{Path: "/nas/a", Format: "qcow2"}, "overlay in /disks", true},
	} {
		got := (&admission{info: apiv1.DomainInfo{Differences: []apiv1.Difference{describePlace(p, []string{"vda"}, c.place, c.own)}}}).differences(t.Context())
		if len(got) != 1 || !strings.HasSuffix(got[0].Effect, c.want) || got[0].Warning != c.warning {
			t.Errorf("got %+v, want %q and the warning %t", got, c.want, c.warning)
		}
	}
}

func TestSimilarDisksShareOneDifference(t *testing.T) {
	p := core.Protection{Order: core.Order{Domain: "web1"}, Owner: core.Owner{Backup: "h2"}}
	places := []apiv1.DiskPlace{
		{Target: "vda", Dir: "/ssd"}, {Target: "vdb", Dir: "/hdd"}, {Target: "vdc", Dir: "/ssd"},
		{Target: "vdd", Dir: "/ssd"}, {Target: "vde", Dir: "/hdd"}, {Target: "vdf", Dir: "/ssd"},
	}
	own := map[string]core.Origin{}
	for _, target := range []string{"vda", "vdb", "vdc", "vde", "vdf"} {
		own[target] = core.Origin{Path: "/images/" + target, Format: "qcow2"}
	}
	var got []string
	for _, d := range describePlaces(p, places, own) {
		got = append(got, strings.TrimPrefix(d.Effect, "after a move or a failover, "))
	}
	const leaves = ", so it leaves the qcow2 format, with any internal snapshots"
	want := []string{
		"each of vda, vdc, vdf is a raw file in /ssd on h2" + leaves,
		"each of vdb, vde is a raw file in /hdd on h2" + leaves,
		"vdd is a raw file in /ssd on h2",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestCheckAndProtectSayWhereDisksGo(t *testing.T) {
	w := newWorld(t, "h1", "h1", "h2")
	info := running("web1")
	info.Disks, info.Pools = true, map[string]uint64{"ssd": 1 << 20}
	w.nodes["h1"].agent.domains["web1"] = info
	w.nodes["h2"].agent.places = []apiv1.DiskPlace{{Target: "vda", Dir: "/srv/ssd/web1.hamgr", Pool: "ssd"}}
	const want = "after a move or a failover, vda is a raw file in /srv/ssd/web1.hamgr on h2"
	rows, err := w.client("h2").CheckGuestWith(t.Context(), "web1", client.CheckOptions{})
	if !slices.ContainsFunc(rows, func(r apiv1.CheckResult) bool { return r.Detail == want }) {
		t.Errorf("got %+v (%v) from hamgr check, want %q", rows, err, want)
	}
	var p apiv1.Protected
	check.Must(t, post(t, w.client("h2"), "/v1/protections", apiv1.ProtectRequest{Domain: "web1"}, &p))
	if len(p.Differences) != 1 || p.Differences[0].Effect != want || p.Pools["ssd"] != 1<<20 {
		t.Errorf("got %+v and the pools %v, want %q", p.Differences, p.Pools, want)
	}
}
