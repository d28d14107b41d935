package protocol

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
)

func TestRestartedPrimaryDoesNotBlameItsBackupHost(t *testing.T) {
	o := core.Protection{Owner: core.Owner{Primary: "h1", Backup: "h2", Phase: core.Protected}}
	p := Primary{Node: "h1", Machine: &oneHost{T: t}}
	for cause, want := range map[error]string{errRestarted: "", errHungUp: "h2"} {
		if c, _ := p.afterSession(cause)(o); c.Kind != core.GoSolo || c.Backup != want {
			t.Errorf("%v: got %s that blames %q, want %s that blames %q", cause, c.Kind, c.Backup, core.GoSolo, want)
		}
	}
}

// cleanupWatcher records whether the output is open when the cleanup of a session begins.
type cleanupWatcher struct {
	*oneHost
	open bool
}

func (w *cleanupWatcher) Leave() { w.open = !w.held }

func TestOutputOpensBeforeTheCleanupOnlyOnceTheGuestIsSoloHere(t *testing.T) {
	for decided, want := range map[core.Owner]bool{
		{Primary: "h1", Phase: core.Solo, Generation: 3}:      true,
		{Primary: "h2", Phase: core.Solo, Generation: 3}:      false,
		{Primary: "h1", Phase: core.Protected, Generation: 2}: false,
	} {
		h := &oneHost{T: t, order: &core.Protection{
			Order: core.Order{Mode: core.Buffer}, Owner: core.Owner{Primary: "h1", Phase: core.Syncing, Generation: 2},
		}}
		output, stream := &Output{Network: h, Cluster: h}, &cleanupWatcher{oneHost: h}
		p := Primary{Node: "h1", Cluster: h, Machine: h, Stream: stream, Output: output, Parts: []Part{output}}
		p.AwaitDecision = func(uint64) { h.order = &core.Protection{Owner: decided} }
		if err := p.session(*h.order); stream.open != want {
			t.Errorf("%s on %s: got open output: %t after %v, want %t", decided.Phase, decided.Primary, stream.open, err, want)
		}
	}
}
