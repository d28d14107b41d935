package core

import (
	"errors"
	"strings"
	"testing"
	"time"
)

func announcesRestart(host string) edit {
	return applies(Command{Kind: DaemonRestarting, Node: &Node{Name: host, RunID: NewRunID(host)}})
}

func daemonRegisters(host, run string) edit {
	return func(s *situation) {
		n := Node{Name: host, ID: host, Addr: host, RunID: NewRunID(run), Started: uint64(s.Now.UnixNano())}
		applies(Command{Kind: RegisterNode, Node: &n})(s)
	}
}

func daemonHasExited(host string) edit {
	return func(s *situation) { s.ProcessGone = func(n string) bool { return n == host } }
}

func daemonIsDead(host string) edit {
	return func(s *situation) { s.Dead = func(n string) (bool, string) { return n == host, "it has exited" } }
}

// wantCommandsAfter compares the kinds and hosts of the leader's commands.
func wantCommandsAfter(t *testing.T, name, want string, edits ...edit) {
	t.Helper()
	s, got := situationAfter(t, edits...), ""
	for _, c := range Decide(s.State, s.View) {
		got += string(c.Kind) + " " + c.Backup
	}
	wantEqual(t, name, strings.TrimSpace(got), want)
}

func TestRestartLastsUntilTheNextDaemonRegisters(t *testing.T) {
	restarting := func(edits ...edit) bool { return situationAfter(t, edits...).Nodes["h1"].Restarting }
	wantEqual(t, "the same daemon", restarting(announcesRestart("h1"), daemonRegisters("h1", "h1")), true)
	wantEqual(t, "the next daemon", restarting(announcesRestart("h1"), daemonRegisters("h1", "next")), false)
	wantEqual(t, "a late request", restarting(daemonRegisters("h1", "next"), announcesRestart("h1")), false)
	if err := Apply(&State{}, 1, Command{Kind: DaemonRestarting}); !errors.Is(err, ErrBadCommand) {
		t.Errorf("got %v without a node, want %v", err, ErrBadCommand)
	}
}

func TestReplicationPausesForARestart(t *testing.T) {
	for _, host := range []string{"h1", "h2"} {
		s := situationAfter(t, announcesRestart(host))
		got := Decide(s.State, s.View)
		if len(got) != 1 || got[0].Kind != GoSolo || got[0].Backup != "" || !strings.Contains(got[0].Cause, host) {
			t.Errorf("got %+v, want a GoSolo that names %s and blames no host", got, host)
		}
	}

	primary, backup := announcesRestart("h1"), announcesRestart("h2")
	leased := editG1(func(p *Protection) { p.OnLoss = OnLossRestart })
	unheard := func(s *situation) { s.Unheard = func(string) time.Duration { return justHeard } }
	wantCommandsAfter(t, "a third host", "", announcesRestart("h3"))
	wantCommandsAfter(t, "an initial sync", "solo", inPhase(Syncing), primary)
	wantCommandsAfter(t, "the primary of a leased guest", "", leased, primary)
	wantCommandsAfter(t, "the backup host of a leased guest", "solo", leased, backup)
	wantCommandsAfter(t, "a move", "", handsOver, backup)
	wantCommandsAfter(t, "a network function", "", editG1(func(p *Protection) { p.Function = true }), primary)
	wantCommandsAfter(t, "the primary may have failed", "", unheard, backup)
	wantCommandsAfter(t, "the daemon did not wait", "", primary, daemonHasExited("h1"))
	for _, health := range []Health{HealthFailed, HealthStalled} {
		s := situationAfter(t, reports(Part{Kind: StoragePart, Name: "/pool"}, health, "h1"), primary, backup)
		wantEqual(t, "a pause on a disk that has "+string(health), s.PausesForRestart(s.Protections["g1"]), false)
	}
}

func TestReplicaWaitsForTheHostWithItsDisks(t *testing.T) {
	const waits, resync, fullCopy = "", "assign-backup h2", "assign-backup h3"
	paused, blamed := applies(Command{Kind: GoSolo}), applies(Command{Kind: GoSolo, Backup: "h2"})
	restarts, returns := announcesRestart("h2"), daemonRegisters("h2", "next")
	unfit := func(s *situation) {
		s.Unfit = func(_ Protection, n string) (string, bool) { return map[string]string{"h2": "busy"}[n], true }
	}
	down := func(s *situation) { s.HostSilence = func(string) time.Duration { return time.Second } }
	diskDir := Part{Kind: StoragePart, Name: "/disks", Pools: []string{""}}

	wantCommandsAfter(t, "the primary restarts", waits, announcesRestart("h1"), paused)
	wantCommandsAfter(t, "it restarts", waits, restarts, paused)
	wantCommandsAfter(t, "it restarts slowly", waits, restarts, paused, daemonIsDead("h2"))
	wantCommandsAfter(t, "a forecast", fullCopy, restarts, paused, func(s *situation) { s.forecast = true })
	wantCommandsAfter(t, "it is back", resync, restarts, paused, returns)
	wantCommandsAfter(t, "it does not return", fullCopy, restarts, paused, passes(resyncSourceTimeout))
	wantCommandsAfter(t, "its host fails", fullCopy, restarts, paused, down)
	wantCommandsAfter(t, "its disk fails", fullCopy, restarts, paused, fails(diskDir, "h2"))
	wantCommandsAfter(t, "it is drained", fullCopy, restarts, paused, isDrained("h2"))
	wantCommandsAfter(t, "the primary shuts down", fullCopy, restarts, paused, isLeaving("h1"))
	wantCommandsAfter(t, "the guest moves", fullCopy, restarts, paused, movingTo("h3"))
	wantCommandsAfter(t, "there are no disks", fullCopy, editG1(func(p *Protection) { p.Disks = false }), restarts, paused)

	wantCommandsAfter(t, "it has crashed", waits, blamed, daemonHasExited("h2"))
	wantCommandsAfter(t, "it stays stopped", fullCopy, blamed, daemonHasExited("h2"), daemonIsDead("h2"))
	wantCommandsAfter(t, "it is still blamed", waits, blamed, returns)
	wantCommandsAfter(t, "it is no longer blamed", resync, blamed, returns, passes(refusalBackoff))
	wantCommandsAfter(t, "it fails later", fullCopy, returns, passes(restartNoticeTime), blamed)
	wantCommandsAfter(t, "it is not ready", waits, paused, returns, unfit)
	wantCommandsAfter(t, "it still frees the replica", waits, paused, daemonRegisters("h1", "next"), unfit)
	wantCommandsAfter(t, "it stays unfit", fullCopy, paused, returns, unfit, passes(warmUpTime))
}
