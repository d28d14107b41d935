package core

import (
	"testing"
	"time"
)

// TestMismatchLastsUntilCleanVerification checks that only a complete, clean verification ends the alarm.
func TestMismatchLastsUntilCleanVerification(t *testing.T) {
	now := time.Unix(1e9, 0)
	var p Protection
	for i, step := range []struct {
		result   Verification
		mismatch bool
	}{
		{Verification{Time: now, Incomplete: "stopped"}, false},
		{Verification{Time: now, Mismatched: 1, Repaired: 1}, true},
		{Verification{Time: now, Incomplete: "stopped"}, true},
		{Verification{Time: now}, false},
	} {
		if _, _, err := noteVerification(nil, &p, step.result.Report(p)); err != nil {
			t.Fatal(err)
		}
		if got := p.Mismatch != ""; got != step.mismatch || p.Verified != step.result {
			t.Errorf("step %d: got mismatch %q and result %+v, want %+v", i, p.Mismatch, p.Verified, step)
		}
	}
}

func TestVerificationDue(t *testing.T) {
	const day, month = 24 * time.Hour, 30 * 24 * time.Hour
	then := time.Unix(1e9, 0)
	clean := Remarks{Verified: Verification{Time: then}}
	for _, c := range []struct {
		name    string
		remarks Remarks
		wait    time.Duration
	}{
		{"never verified", Remarks{}, day},
		{"clean", clean, month},
		{"incomplete", Remarks{Verified: Verification{Time: then, Incomplete: "stopped"}}, verifyAgainAfter},
		{"mismatch", Remarks{Verified: clean.Verified, Mismatch: "differed"}, day},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := Protection{Order{Disks: true}, Owner{Phase: Protected, Since: then}, c.remarks}
			due := then.Add(c.wait)
			if p.VerificationDue(month, due.Add(-time.Second)) || !p.VerificationDue(month, due) {
				t.Errorf("want it to become due after exactly %v", c.wait)
			}
			if p.VerificationDue(0, due) {
				t.Error("got due with an interval of 0, want never")
			}
		})
	}
}
