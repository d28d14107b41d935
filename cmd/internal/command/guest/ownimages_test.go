package guest

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// leftBehind has a disk of each kind that its guest has left on h2.
var leftBehind = []apiv1.UnusedDisk{
	{Host: "h2", Domain: "web1", Kind: apiv1.UnusedSetAside, Paths: []string{"/aside"}, Deletable: apiv1.DeletableNo},
	{Host: "h2", Domain: "web1", Kind: apiv1.UnusedCopy, Paths: []string{"/copy"}, Deletable: apiv1.DeletableNo},
	{Host: "h2", Domain: "web1", Kind: apiv1.UnusedOrphan, Paths: []string{"/orphan"}, Deletable: apiv1.DeletableNo},
}

func TestListOfUnusedDisks(t *testing.T) {
	copied := apiv1.UnusedDisk{
		Host: "h1", Domain: "web1", Kind: apiv1.UnusedCopy, Paths: []string{"/1", "/pool/a"}, Bytes: 1,
		Deletable: apiv1.DeletableYes, Reason: "it is outdated",
	}
	const header = "GUEST HOST KIND SIZE DELETABLE LOCATION|"
	for name, c := range map[string]struct {
		list []apiv1.UnusedDisk
		want string
	}{
		"nothing":       {[]apiv1.UnusedDisk{}, "No host has disks that guests have left behind.|"},
		"a silent host": {[]apiv1.UnusedDisk{{Host: "h2", Reason: "it is down"}}, "The disks on h2 are not listed: it is down|"},
		"a needed disk": {leftBehind[:1], header + "web1 h2 set-aside 0 MiB no /aside||/aside on h2:|"},
		"a copy in a pool": {
			[]apiv1.UnusedDisk{copied},
			header + "web1 h1 copy 1 MiB yes /1|- - - - - /pool/a||/1 on h1: it is outdated|You can delete 1 MiB without losing data.|",
		},
	} {
		n := newNode(t)
		n.Answers["GET /v1/unused-disks"] = []any{c.list}
		code, out, _ := n.Hamgr(t, "disks")
		if got := compactLines(out); code != 0 || got != c.want {
			t.Errorf("%s: got exit code %d and %q, want %q", name, code, got, c.want)
		}
	}

	n := newNode(t)
	n.Answers["GET /v1/unused-disks"] = []any{apiv1.Failure(apiv1.CodeFailed, "", "the disk is full")}
	n.Want(t, 1, "", "the disk is full", "disks")
}

func TestDisksNeedsOneGuestForAChange(t *testing.T) {
	for _, args := range []string{"--keep h2", "--use-newest", "--keep-older", "--merge", "--move /pool", "a b"} {
		n := newNode(t)
		if code, _, errOut := n.Hamgr(t, strings.Fields("disks "+args)...); code != 2 || len(n.Asked) > 0 {
			t.Errorf("%s: got exit code %d, %q and the requests %q, want a usage error", args, code, errOut, n.Asked)
		}
	}
	newNode(t).Want(t, 1, "", "cannot be used together", "disks", "web1", "--merge", "--keep-older")
}

func TestCommandsAddWhatAGuestHasLeftBehind(t *testing.T) {
	for _, c := range []struct {
		command string
		disks   bool
		want    string // the first letters of the paths
	}{{"disks", true, "ac"}, {"unprotect", true, "a"}, {"unprotect", false, ""}} {
		n := newNode(t)
		n.Answers["DELETE /v1/protections/web1"] = []any{core.Protection{Order: core.Order{Disks: c.disks}}}
		n.Answers["GET /v1/guests/web1/disks"] = []any{apiv1.GuestDisks{Domain: "web1"}}
		n.Answers["GET /v1/unused-disks"] = []any{leftBehind}
		_, out, _ := n.Hamgr(t, c.command, "web1")
		for _, d := range leftBehind {
			if want := strings.Contains(c.want, d.Paths[0][1:2]); strings.Contains(out, d.Paths[0]) != want || want && !strings.Contains(out, "\n\nGUEST") {
				t.Errorf("%+v: got %q, want %s in a table of its own: %t", c, out, d.Paths[0], want)
			}
		}
	}
}

var mergedDisk = apiv1.DiskMove{Domain: "web1", Node: "h1", Done: true, Disks: []apiv1.MovedDisk{{Target: "vda", To: "/a", Format: "raw"}}}

func TestDisksReportsTheResultOfAMerge(t *testing.T) {
	nothing := apiv1.DiskMove{Domain: "web1", Done: true}
	for _, c := range []struct {
		flag   string
		answer apiv1.DiskMove
		want   string
	}{
		{"--merge", mergedDisk, "vda of web1 is /a on h1 (raw)\n"},
		{"--merge", nothing, "web1 has no overlay on top of one of its own images\n"},
		{"--move=/pool", nothing, "web1 has no disk in hamgr's disk_dir; use --disk to move one of your own images\n"},
	} {
		n := newNode(t)
		n.Answers["POST /v1/guests/web1/disk-move"] = []any{c.answer}
		if code, out, errOut := n.Hamgr(t, "disks", "web1", c.flag); code != 0 || out != c.want {
			t.Errorf("%s: got exit code %d and %q, want %q", c.flag, code, out+errOut, c.want)
		}
	}
}

func TestUnprotectMergesTheOverlaysOfARunningGuest(t *testing.T) {
	overlay := apiv1.DiskFile{Target: "vda", Newest: "/disks/1/vda.own.qcow2", Own: true}
	image := apiv1.DiskFile{Target: "vda", Newest: "/a"}
	on := func(running bool, disk apiv1.DiskFile) apiv1.GuestDisks {
		return apiv1.GuestDisks{Node: "h1", Running: running, Disks: []apiv1.DiskFile{disk}}
	}
	const ended = "web1 is no longer protected\n"
	for name, c := range map[string]struct {
		flags  string
		disks  []any
		merge  any
		merges int
		want   string
	}{
		"it runs":         {"", []any{on(true, overlay), on(true, image)}, mergedDisk, 1, ended + "vda of web1 is /a on h1 (raw)\n"},
		"it is off":       {"", []any{on(false, overlay)}, mergedDisk, 0, ended + "Its overlays have not been merged into its own images. Start it on h1, or run hamgr disks web1 --merge.\n"},
		"it has none":     {"", []any{on(true, image)}, mergedDisk, 0, ended},
		"the merge fails": {"", []any{on(true, overlay)}, apiv1.Failure(apiv1.CodeFailed, "", "it is full"), 1, ""},
		"nothing to move": {
			"--disks /pool", []any{on(false, overlay)}, apiv1.DiskMove{Domain: "web1", Done: true}, 2,
			ended + "web1 has no disk in hamgr's disk_dir; use --disk to move one of your own images\n",
		},
	} {
		n := newNode(t)
		n.Answers["DELETE /v1/protections/web1"] = []any{core.Protection{Order: core.Order{Disks: true}}}
		n.Answers["GET /v1/guests/web1/disks"] = c.disks
		n.Answers["POST /v1/guests/web1/disk-move"] = []any{c.merge}
		code, out, errOut := n.Hamgr(t, strings.Fields("unprotect web1 "+c.flags)...)
		failed := code != 0 && strings.Contains(errOut, "its overlays are not merged yet")
		if out != c.want || failed != (c.want == "") || n.Count("POST") != c.merges {
			t.Errorf("%s: got exit code %d, %q and the requests %q, want %q", name, code, out+errOut, n.Asked, c.want)
		}
	}
}

func TestGuestWithoutDisksIsNotAskedForThem(t *testing.T) {
	n := newNode(t)
	n.Answers["DELETE /v1/protections/web1"] = []any{core.Protection{}}
	if n.Want(t, 0, "no longer protected", "", "unprotect", "web1"); n.Count("GET /v1/guests")+n.Count("GET /v1/status") > 0 {
		t.Errorf("got the requests %q, want only the change", n.Asked)
	}
}
