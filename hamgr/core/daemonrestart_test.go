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
