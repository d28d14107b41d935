package status

import (
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/commandtest"
)

func TestStatusShowsBackupsAndVerification(t *testing.T) {
	n := newNode(t)
	n.Answers["GET /v1/status"] = []any{commandtest.Protection(core.Protected, 1, func(p *apiv1.ProtectionStatus) {
		p.Disks, p.Mismatch = true, "2 blocks differed"
		p.Backups = core.BackupHistory{Succeeded: time.Now(), Failed: "the disk is full"}
	})}
	for _, want := range []string{"last backup", "the last backup failed: the disk is full", "never", "2 blocks differed"} {
		n.Want(t, 0, want, "", "status", "web1")
	}
	n.Want(t, 1, "web1 is degraded: 2 blocks differed", "", "status", "--check")
}

func TestDetailsNameTheCauseOfTheSync(t *testing.T) {
	resync := &apiv1.Resync{Method: apiv1.ResyncFull, Cause: "h2 had no copy of the disks"}
	var out strings.Builder
	showDetails(&out, apiv1.ProtectionStatus{Stats: &apiv1.Stats{Resync: resync}}, apiv1.Status{}, false)
	if want := "initial sync  full copy, because h2 had no copy of the disks\n"; !strings.Contains(out.String(), want) {
		t.Errorf("got the details\n%s\nwant %q", &out, want)
	}
}

func TestStatusShowsAFailback(t *testing.T) {
	var p apiv1.ProtectionStatus
	p.Domain, p.Primary, p.Home, p.Failback.Host = "web1", "h2", "h1", "h1"
	s := apiv1.Status{Nodes: make([]apiv1.NodeStatus, 2)}
	s.Nodes[0].Name, s.Nodes[0].FailbackAt = "h1", time.Unix(600, 0)
	const want = "will return to h1 after 1970-01-01T00:10:00Z"
	if got := guestNotes(s, p); len(got) != 1 || !strings.HasPrefix(got[0], "web1 "+want) {
		t.Errorf("got the notes %q, want one with %q", got, want)
	}
	if got := describePreferredHost(s, p); !strings.HasPrefix(got, "h1 (it "+want) {
		t.Errorf("got the preferred host %q, want %q", got, want)
	}
	if got := guestNotes(s, apiv1.ProtectionStatus{}); len(got) > 0 {
		t.Errorf("got the notes %q for a guest that is not to return, want none", got)
	}
}
