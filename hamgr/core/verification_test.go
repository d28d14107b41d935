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
