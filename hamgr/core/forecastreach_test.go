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

func TestWhatOutputWaitsFor(t *testing.T) {
	for _, c := range []struct {
		mode           Mode
		phase          Phase
		onLoss         LossPolicy
		commits, lease bool
	}{
		{Buffer, Protected, "", true, false}, {Buffer, Syncing, "", false, false}, {Buffer, Solo, "", false, false},
		{Buffer, Protected, OnLossRestart, true, false}, {Buffer, Solo, OnLossRestart, false, true},
		{Checkpoint, Protected, "", false, true}, {Checkpoint, Syncing, "", false, true}, {Checkpoint, Solo, "", false, false},
	} {
		p := Protection{Order: Order{Mode: c.mode, OnLoss: c.onLoss}, Owner: Owner{Phase: c.phase}}
		if p.OutputNeedsCommits() != c.commits || p.OutputNeedsLease() != c.lease {
			t.Errorf("%+v: got commits %t and lease %t", c, p.OutputNeedsCommits(), p.OutputNeedsLease())
		}
	}
}

func TestHostThatRunsNothingRepeatsNoPackets(t *testing.T) {
	p := Protection{Order: Order{Mode: Buffer}, Owner: Owner{Primary: "h1", Backup: "h2", Phase: Protected}}
	want, _ := describeOutcome(p, p, "h3")
	p.Unbuffered = []string{"bfd"}
	got, _ := describeOutcome(p, p, "h3")
	wantEqual(t, "the outcome", got, want)
}

func TestBriefOutcomeOmitsTheNextBackupHost(t *testing.T) {
	for want, edits := range map[string][]edit{"continues on h2 with no data loss": nil, "": {withUnfitH3}} {
		s := situationAfter(t, edits...)
		wantEqual(t, "after the failure of h1", IfHostsDie(s.State, s.View)[0].Guests[0].Brief, want)
	}
}
