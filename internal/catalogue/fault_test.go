package catalogue

import "testing"

func TestParseDeviceFaults(t *testing.T) {
	for fields, want := range map[string]struct{ valid, delays bool }{
		"storage: slow, group: transient":             {valid: true, delays: true},
		"storage: stall":                              {valid: true, delays: true},
		"storage: eio":                                {valid: true},
		"storage: eio, group: unknown":                {},
		"port: down, management: true, group: detour": {valid: true},
		"port: silent, management: true":              {valid: true},
		"port: flapping, management: true":            {},
	} {
		faults, err := Parse([]byte("- {name: a, what: b, on: [all, in-turn], lasts: [1s, 2s], " + fields + "}"))
		if (err == nil) != want.valid || err == nil && faults[0].DelaysStorage() != want.delays {
			t.Errorf("%s: got %+v (%v), want %+v", fields, faults, err, want)
		}
	}
}

func TestOnlyTheBackupHostHasAStandby(t *testing.T) {
	f := Fault{Standby: true}
	if !f.NeedsStandby(Backup) || f.NeedsStandby(Primary) || (Fault{}).NeedsStandby(Backup) {
		t.Error("want a standby to be needed only by a marked fault on the backup host")
	}
}
