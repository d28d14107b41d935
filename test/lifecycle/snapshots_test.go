package main

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/guest/ledger/server"
	"github.com/hamgr/hamgr/test/testbed"
)

func TestModelFollowsReverts(t *testing.T) {
	s := snapshot{name: "s1", content: content{records: 3, size: 12, memory: 128}}
	for _, c := range []struct {
		name        string
		least, most int
		bad         int
		succeeded   bool
		want        string
	}{
		{"reverted", 3, 3, 0, true, "true {3 12 128} s1 <nil>"},
		{"reverted despite an error", 3, 3, 0, false, "true {3 12 128} s1 <nil>"},
		{"unchanged after an error", 7, 7, 0, false, "false {7 13 130} s2 <nil>"},
		{"unchanged despite success", 7, 7, 0, true, "want the 3 of the snapshot"},
		{"one disk is reverted", 3, 7, 0, false, "mixture"},
		{"one disk is reverted despite success", 3, 7, 0, true, "mixture"},
		{"a state in between", 5, 5, 0, false, "5 records, want 7"},
		{"the memory of another moment", 3, 3, 1, true, "1 bad blocks"},
	} {
		g := guest{content: content{records: 7, size: 13, memory: 130}, snapshots: snapshotTree{current: "s2"}}
		reverted, err := g.observeRevert(server.DiskState{Records: c.least, MostRecords: c.most, Bad: c.bad}, s, c.succeeded)
		if got := fmt.Sprintln(reverted, g.content, g.snapshots.current, err); !strings.Contains(got, c.want) {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}
}

func TestModelFollowsSnapshots(t *testing.T) {
	tree := snapshotTree{external: true}
	want := func(what, want string) {
		t.Helper()
		got := tree.current + ":"
		for _, s := range tree.list {
			got += fmt.Sprintf(" %s>%s", s.parent, s.name)
		}
		if got += fmt.Sprint(", deletable from ", tree.deletable()[0].name); got != want {
			t.Errorf("%s: got %q, want %q", what, got, want)
		}
	}
	for range 3 {
		tree.add(snapshot{name: tree.newName()})
	}
	want("a line", "s3: >s1 s1>s2 s2>s3, deletable from s1")
	tree.remove(tree.list[1])
	want("without the middle one", "s3: >s1 s1>s3, deletable from s1")
	tree.current = "s1"
	want("after a revert", "s1: >s1 s1>s3, deletable from s3")
	tree.add(snapshot{name: tree.newName()})
	want("a branch", "s4: >s1 s1>s3 s1>s4, deletable from s4")
	tree.external = false
	tree.remove(tree.list[2])
	want("internal, without the current one", "s1: >s1 s1>s3, deletable from s1")
}

func TestModelNoticesWrongLists(t *testing.T) {
	tree := snapshotTree{host: "h1"}
	check.Must(t, tree.observe(apiv1.GuestSnapshots{Node: "h2"}))
	tree.add(snapshot{name: "s1", boot: "a"})
	for name, spoil := range map[string]func(*apiv1.GuestSnapshots){
		"empty":          func(l *apiv1.GuestSnapshots) { l.Snapshots = nil },
		"another host":   func(l *apiv1.GuestSnapshots) { l.Node = "h2" },
		"not current":    func(l *apiv1.GuestSnapshots) { l.Snapshots[0].Current = false },
		"no memory":      func(l *apiv1.GuestSnapshots) { l.Snapshots[0].Memory = false },
		"external":       func(l *apiv1.GuestSnapshots) { l.Snapshots[0].External = true },
		"partly deleted": func(l *apiv1.GuestSnapshots) { l.Snapshots[0].PartlyDeleted = true },
	} {
		listed := apiv1.GuestSnapshots{
			Node: "h1", Snapshots: []apiv1.GuestSnapshot{{Name: "s1", Time: time.Now(), Current: true, Memory: true}},
		}
		check.Must(t, tree.observe(listed))
		if spoil(&listed); tree.observe(listed) == nil {
			t.Errorf("%s: got no error for %+v", name, listed)
		}
	}
}

func TestModelKnowsWhichSnapshotsAreRefused(t *testing.T) {
	const (
		raw    = `<disk type="file"><driver type="raw"/><source file="/srv/hdd/a"/>`
		qcow2  = `<disk type="file"><driver type="qcow2"/><source file="/srv/hdd/b"/>`
		volume = `<disk type="volume"><driver type="qcow2"/><source pool="ssd" volume="c"/>`
		device = `<disk type="block"><driver type="raw"/><source dev="/dev/d"/>`
		copied = `<disk type="file"><driver type="raw"/><source file="` + testbed.DiskDir + `/g1.u/3/vdb.raw"/>`
	)
	for _, c := range []struct {
		vda, vdb string
		uefi     bool
		want     string // the obstacles, and whether the snapshot is external
	}{
		{qcow2, volume, false, "map[] false"},
		{qcow2, volume, true, "map[vdb:volume] true"},
		{volume, raw, false, "map[vda:volume] true"},
		{raw, qcow2, false, "map[] true"},
		{qcow2, device, false, "map[vdb:device] true"},
		{qcow2, copied, false, "map[vdb:copy] true"},
	} {
		disks := make([]libvirtxml.DomainDisk, 2)
		check.Must(t, disks[0].Unmarshal(c.vda+`<target dev="vda"/></disk>`))
		check.Must(t, disks[1].Unmarshal(c.vdb+`<target dev="vdb"/></disk>`))
		if got := fmt.Sprint(findObstacles(disks, c.uefi)); got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}

	obstacles := snapshotObstacles{"vdb": "volume"}
	check.Must(t, obstacles.observe(errors.New("disk vdb is a volume; use hamgr backup")))
	for _, wrong := range []error{
		nil, errors.New("disk vda is a volume; use hamgr backup"), errors.New("disk vdb is a copy; use hamgr backup"),
		errors.New("disk vdb is a volume"),
	} {
		if obstacles.observe(wrong) == nil {
			t.Errorf("%v is accepted as a refusal", wrong)
		}
	}
}

func TestWhichStepsEndSnapshots(t *testing.T) {
	for text, want := range map[string]string{
		"move:g1": "false false", "reprotect:g1:in-place": "false false", "reprotect:g1:move-disks": "true false",
		"rollback:g2": "false true", "replace-ca:g1": "true true", "snapshot-revert:g1:power-off": "false false",
	} {
		s, err := parseStep(text, 2)
		check.Must(t, err)
		if got := fmt.Sprint(s.endsSnapshotsOf(0), s.endsSnapshotsOf(1)); got != want {
			t.Errorf("%s: got %s for the two guests, want %s", text, got, want)
		}
	}
}
