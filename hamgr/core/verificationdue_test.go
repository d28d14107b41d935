package core

import (
	"testing"
	"time"
)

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
