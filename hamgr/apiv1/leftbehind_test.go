package apiv1

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
)

func TestWarningsAboutWhatStaysBehind(t *testing.T) {
	on := func(first string) LeftBehind {
		return ImagesLeftBehind("h1", "web 1", map[string]core.Origin{"vdb": {Path: "/b"}, "vda": {Path: first}})
	}
	images := func(list, place string) string {
		return "the images of web 1 stay on h1 (" + list + "), and it runs from raw copies elsewhere; to bring its disks along, " +
			"run hamgr disks 'web 1' --move " + place + " once it is on its new host"
	}
	snapshots := ImagesLeftBehind("h1", "web1", nil)
	snapshots.Snapshots = []string{"a", "b"}
	for want, l := range map[string]LeftBehind{
		images("/my vms/a, /b", "'/my vms'"): on("/my vms/a"),
		images("/dev/vg/a, /b", "POOL"):      on("/dev/vg/a"),
		images("rbd://m/a, /b", "POOL"):      on("rbd://m/a"),

		"the libvirt snapshots of web1 stay on h1 (a, b), and cannot be used on another host": snapshots,
		"cannot tell which snapshots and other images stay on h1: it is down":                 {Host: "h1", Unknown: "it is down"},
	} {
		if got := strings.Join(l.Warnings(), "\n"); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestWarningAboutSnapshotsNamesTheCommand(t *testing.T) {
	var g HostGuest
	g.Domain, g.Node, g.Snapshots = "web1", "h1", 1
	if got := g.SnapshotWarning(); !strings.Contains(got, "of web1 stay on h1") || !strings.Contains(got, "hamgr snapshot") {
		t.Errorf("got %q, want the host and the command", got)
	}
}
