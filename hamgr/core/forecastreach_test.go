package core

import "testing"

func TestOnlyBufferedOutputDependsOnTheBackupHost(t *testing.T) {
	for name, test := range map[string]struct {
		mode      Mode
		phase     Phase
		fails     string
		reachable bool
	}{
		"the backup host":       {Buffer, Protected, "h2", false},
		"during the first copy": {Buffer, Syncing, "h2", true},
		"another host":          {Buffer, Protected, "h3", true},
		"it needs a lease":      {Checkpoint, Protected, "h3", false},
	} {
		p := Protection{Order: Order{Mode: test.mode}, Owner: Owner{Primary: "h1", Backup: "h2", Phase: test.phase}}
		wantEqual(t, name, outcomeWithoutDecisions(p, test.fails) == keepsRunning, test.reachable)
	}
}

func TestOnlyGuestsNeedALease(t *testing.T) {
	p := Protection{Order: Order{Mode: Checkpoint}, Owner: Owner{Primary: "h1", Backup: "h2", Phase: Protected}}
	wantEqual(t, "a guest", p.OutputNeedsLease(), true)
	p.Function = true
	wantEqual(t, "a network function", p.OutputNeedsLease(), false)
}

func TestHostThatRunsNothingRepeatsNoPackets(t *testing.T) {
	p := Protection{Order: Order{Mode: Buffer}, Owner: Owner{Primary: "h1", Backup: "h2", Phase: Protected}}
	want := describeOutcome(p, p, "h3")
	p.Unbuffered = []string{"bfd"}
	wantEqual(t, "the outcome", describeOutcome(p, p, "h3"), want)
}
