package api

import (
	"maps"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

var newSnapshot = apiv1.SnapshotChangeRequest{Action: apiv1.SnapshotCreate, Name: "s1"}

// editWeb1 changes the protection of web1 without a command.
func editWeb1(w *world, edit func(*core.Protection)) {
	w.set(func() {
		p := w.agreed.Protections["web1"]
		edit(&p)
		w.agreed.Protections = maps.Clone(w.agreed.Protections)
		w.agreed.Protections["web1"] = p
	})
}

// wantSnapshotHost checks which host answers both requests about the snapshots of web1, if they are sent to another one.
func wantSnapshotHost(t *testing.T, w *world, at, want string) {
	t.Helper()
	if list, err := w.client(at).Snapshots(t.Context(), "web1"); err != nil || list.Node != want {
		t.Errorf("at %s: got the list %+v and %v, want that of %s", at, list, err, want)
	}
	if c, err := w.client(at).ChangeSnapshot(t.Context(), "web1", newSnapshot); err != nil || c.Node != want {
		t.Errorf("at %s: got the change %+v and %v, want one on %s", at, c, err, want)
	}
}

// wantNoSnapshotHost checks that h1 refuses both requests.
func wantNoSnapshotHost(t *testing.T, w *world, code string, exit int, words ...string) {
	t.Helper()
	_, err := w.client("h1").Snapshots(t.Context(), "web1")
	wantError(t, err, code, exit, words...)
	_, err = w.client("h1").ChangeSnapshot(t.Context(), "web1", newSnapshot)
	wantError(t, err, code, exit, words...)
}

func TestSnapshotRequestsArePassedOn(t *testing.T) {
	w := worldWithGuest(t)
	for _, at := range []string{"h1", "h2", "h3"} {
		wantSnapshotHost(t, w, at, "h2")
	}

	c := w.client("h3")
	c.User = "ann"
	list, err := c.Snapshots(t.Context(), "web1")
	check.Must(t, err)
	if list.Domain != "web1" || len(list.Snapshots) != 1 || list.Snapshots[0].Description != "u" {
		t.Errorf("got %+v, want the snapshot of web1 with the UUID u", list)
	}
	change, err := c.ChangeSnapshot(t.Context(), "web1", newSnapshot)
	check.Must(t, err)
	if change.Domain != "web1" || change.Snapshot != (apiv1.GuestSnapshot{Name: "s1", Description: "ann on h3"}) {
		t.Errorf("got %+v, want s1 of web1 on behalf of ann", change)
	}
}

func TestSnapshotsAreWithTheGuestsOwnImages(t *testing.T) {
	w := worldWithGuest(t)
	editWeb1(w, func(p *core.Protection) {
		p.Origins = map[string]core.Origin{"vda": {Path: "/images/web1", Host: "h3"}}
	})
	wantSnapshotHost(t, w, "h2", "h3")
	w.set(func() { w.live["h3"] = silent })
	wantNoSnapshotHost(t, w, apiv1.CodeConflict, 4, "are on h3, which is silent")
}

func TestSnapshotsDoNotWaitForARemovedHost(t *testing.T) {
	w := worldAfter(t)
	editWeb1(w, func(p *core.Protection) {
		p.Origins = map[string]core.Origin{"vda": {Path: "/images/web1", Host: "h4"}}
	})
	w.must(t, core.Command{Kind: core.RemoveNode, Node: &core.Node{Name: "h4"}})
	w.set(func() { delete(w.live, "h4") })
	wantSnapshotHost(t, w, "h1", "h2")
}

// A host that is no manager monitors only the managers.
func TestSnapshotsWorkBetweenHostsThatAreNoManagers(t *testing.T) {
	w := worldWithGuest(t)
	w.manage("h1")
	w.nodes["h3"].server.Liveness = func() map[string]NodeLiveness { return map[string]NodeLiveness{"h1": {State: alive}} }
	wantSnapshotHost(t, w, "h3", "h2")
}

func TestSnapshotsNeedAHostThatCanAnswer(t *testing.T) {
	wantNoSnapshotHost(t, newWorld(t, "h1", "h1"), apiv1.CodeNotFound, 3, "web1 is not protected")

	w := worldWithGuest(t)
	w.set(func() { w.live["h2"] = silent })
	wantNoSnapshotHost(t, w, apiv1.CodeConflict, 4, "are on h2, which is silent", "when h2 is back")

	w = worldWithGuest(t)
	editWeb1(w, func(p *core.Protection) { p.Function = true })
	wantNoSnapshotHost(t, w, apiv1.CodeRefused, 1, "network function")

	w = worldWithGuest(t)
	older := w.agreed.Nodes["h3"]
	older.RunID = "run/14"
	w.must(t, core.Command{Kind: core.RegisterNode, Node: &older})
	wantNoSnapshotHost(t, w, "older-host", 4, "h3 runs an older hamgr")
}

func TestGuestsStateLimitsOnlyANewSnapshotChange(t *testing.T) {
	running := newSnapshot
	running.ID = "7"
	for name, c := range map[string]struct {
		edit    func(*core.Protection)
		refusal string
	}{
		"solo":                    {func(p *core.Protection) { p.Phase = core.Solo }, ""},
		"off":                     {func(p *core.Protection) { p.Phase = core.Off }, ""},
		"off with outdated disks": {func(p *core.Protection) { p.Phase, p.OlderDisks = core.Off, "vda" }, "outdated disks: vda"},
		"suspended":               {func(p *core.Protection) { p.Suspended = true }, "is suspended"},
		"moving":                  {func(p *core.Protection) { p.Moving = true }, "is being moved"},
		"lost":                    {func(p *core.Protection) { p.Phase = core.Lost }, "it is lost"},
	} {
		t.Run(name, func(t *testing.T) {
			w := worldWithGuest(t)
			editWeb1(w, c.edit)
			if _, err := w.client("h1").ChangeSnapshot(t.Context(), "web1", newSnapshot); c.refusal != "" {
				wantError(t, err, apiv1.CodeConflict, 4, c.refusal)
			} else {
				check.Must(t, err)
			}
			if change, err := w.client("h1").ChangeSnapshot(t.Context(), "web1", running); err != nil || change.ID != "7" {
				t.Errorf("got %+v and %v, want the progress of the running change", change, err)
			}
			_, err := w.client("h1").Snapshots(t.Context(), "web1")
			check.Must(t, err)
		})
	}
}

func TestMalformedSnapshotRequests(t *testing.T) {
	c := worldWithGuest(t).client("h1")
	_, err := c.ChangeSnapshot(t.Context(), "web1", apiv1.SnapshotChangeRequest{Action: apiv1.SnapshotCreate, Name: "a/b"})
	wantError(t, err, apiv1.CodeBadRequest, 2, "invalid name")
	_, err = c.Snapshot(t.Context(), "web1", apiv1.SnapshotRequest{Freeze: "yes"})
	wantError(t, err, apiv1.CodeBadRequest, 2, "invalid freeze mode")
}

func TestRevertOfALostGuestIsLeftToItsHost(t *testing.T) {
	var p core.Protection
	p.Phase = core.Lost
	check.Must(t, checkSnapshotState(p, apiv1.SnapshotRevert))
}
