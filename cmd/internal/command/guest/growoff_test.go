package guest

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/commandtest"
)

func TestGrowthOfAStoppedGuestWaitsForItsReplica(t *testing.T) {
	off := func(generation uint64, spare core.Spare, transfer core.Transfer) apiv1.Status {
		s := commandtest.ThreeHosts(core.Off, "h1", "")
		p := &s.Protections[0]
		p.Generation, p.Spare, p.Transfer = generation, spare, transfer
		return s
	}
	complete, stale, none := core.Spare{Node: "h2", Complete: true}, core.Spare{Node: "h2"}, core.Transfer{}
	before, copying := off(1, complete, none), off(2, stale, core.Transfer{Host: "h2"})
	for name, c := range map[string]struct {
		statuses         []any
		timeout, warning string
	}{
		"it is copied":     {[]any{before, before, copying, copying, off(2, complete, none)}, "1m", ""},
		"it is started":    {[]any{before, commandtest.ThreeHosts(core.Solo, "h1", "")}, "1m", ""},
		"it had no copy":   {[]any{off(1, core.Spare{}, none)}, "1m", ""},
		"the copy fails":   {[]any{before, before, copying, off(2, stale, core.Transfer{Host: "h2", Problem: "no space"})}, "1m", "no space"},
		"no copy is begun": {[]any{before}, "50ms", "not up to date yet"},
	} {
		n := newNode(t)
		n.Answers["GET /v1/status"] = c.statuses
		n.Answers["POST /v1/protections/web1/grow"] = []any{apiv1.Growth{Domain: "web1", Disk: "vda", NewBytes: 1 << 30}}
		code, out, errOut := n.Hamgr(t, "grow", "web1", "vda", "1G", "--timeout", c.timeout)
		warned := strings.Contains(errOut, "only one current copy")
		if code != 0 || !strings.Contains(out, "1024 MiB") || n.Count("POST") != 2 || warned != (c.warning != "") || !strings.Contains(errOut, c.warning) {
			t.Errorf("%s: got exit code %d, %q and the requests %q, want the warning %q", name, code, out+errOut, n.Asked, c.warning)
		}
	}
}

func TestUnprotectFirstMergesTheOverlaysOfAStoppedGuest(t *testing.T) {
	refusal, ended := apiv1.Failure(apiv1.CodeConflict, "", "it has overlays"), core.Protection{}
	own := apiv1.DiskFile{Target: "vda", Newest: "/disks/1/vda.own.qcow2", Own: true}
	shared := apiv1.DiskFile{Target: "vdb", Newest: "/disks/1/vdb.qcow2", Own: true}
	for _, c := range []struct {
		disks  apiv1.GuestDisks
		merge  any
		merges int
		want   string
	}{
		{apiv1.GuestDisks{Disks: []apiv1.DiskFile{own}}, mergedDisk, 1, "web1 is no longer protected"},
		{apiv1.GuestDisks{Disks: []apiv1.DiskFile{own}}, apiv1.Failure(apiv1.CodeFailed, "", "full"), 1, "web1 stays protected"},
		{apiv1.GuestDisks{Disks: []apiv1.DiskFile{own}, Running: true}, mergedDisk, 0, "it has overlays"},
		{apiv1.GuestDisks{Disks: []apiv1.DiskFile{own, shared}}, mergedDisk, 0, "it has overlays"},
		{apiv1.GuestDisks{}, mergedDisk, 0, "it has overlays"},
	} {
		n := newNode(t)
		n.Answers["DELETE /v1/protections/web1"] = []any{refusal, ended}
		n.Answers["GET /v1/guests/web1/disks"], n.Answers["POST /v1/guests/web1/disk-move"] = []any{c.disks}, []any{c.merge}
		if _, out, errOut := n.Hamgr(t, "unprotect", "web1"); !strings.Contains(out+errOut, c.want) || n.Count("POST") != c.merges {
			t.Errorf("%+v: got %q and the requests %q, want %q", c.disks, out+errOut, n.Asked, c.want)
		}
	}
}

func TestGrowthOfAStoppedGuestReportsOnlyWhatHappens(t *testing.T) {
	const route = "POST /v1/protections/web1/grow"
	off := func(generation uint64, complete bool, transfer string) apiv1.Status {
		return commandtest.Protection(core.Off, generation, func(p *apiv1.ProtectionStatus) {
			p.Backup, p.Spare, p.Transfer.Host = "", core.Spare{Node: "h2", Complete: complete}, transfer
		})
	}
	n, growth := newNode(t), apiv1.Growth{Domain: "web1", Disk: "vda", NewBytes: 1 << 30}
	n.Answers[route] = []any{growth}
	n.Answers["GET /v1/status"] = []any{off(1, true, ""), off(2, false, ""), off(2, false, "h2"), off(2, true, "")}
	if code, _, errOut := n.Hamgr(t, "grow", "web1", "vda", "1G"); code != 0 || errOut != "web1: copying its disks to h2\n" {
		t.Errorf("got exit code %d and %q, want one line about the copy", code, errOut)
	}

	n.Answers[route] = []any{growth, apiv1.Failure(apiv1.CodeFailed, "", "no space")}
	if code, _, errOut := n.Hamgr(t, "grow", "web1", "vda", "1G", "--timeout", "50ms"); code != 1 || errOut != "hamgr: no space\n" {
		t.Errorf("got exit code %d and %q, want the error without a wait for the replica", code, errOut)
	}
}

func TestUnprotectMergesOnlyAfterAConflict(t *testing.T) {
	own := apiv1.DiskFile{Target: "vda", Newest: "/disks/1/vda.own.qcow2", Own: true}
	for code, answer := range []any{core.Protection{}, apiv1.Failure(apiv1.CodeFailed, "", "no space")} {
		n := newNode(t)
		n.Answers["DELETE /v1/protections/web1"] = []any{answer}
		n.Answers["GET /v1/guests/web1/disks"] = []any{apiv1.GuestDisks{Disks: []apiv1.DiskFile{own}}}
		if n.Want(t, code, "", "", "unprotect", "web1"); n.Count("POST") > 0 {
			t.Errorf("got the requests %q after %v, want no merge", n.Asked, answer)
		}
	}
}
