package qemuversion

import "testing"

func TestCheck(t *testing.T) {
	for _, c := range []struct {
		host, guest          string
		accepted, needsTrial bool
	}{
		{"11.1.3", "11.1.3", true, false},
		{"11.1.3", "11.1.2", true, true},
		{"10.0.13", "10.0.2", true, true},
		{"10.0.0", "9.2.4", true, true},
		{"11.1.2", "11.1.3", false, false},
		{"9.2.4", "10.0.0", false, false},
		{"11.1.3", "", true, false},
		{"11.1.3", "unknown", false, false},
		{"", "11.1.3", false, false},
	} {
		if err := Check(c.host, c.guest); (err == nil) != c.accepted {
			t.Errorf("Check(%q, %q): got %v, want accepted = %v", c.host, c.guest, err, c.accepted)
		}
		if err := CheckPrimary(c.host, c.guest, false); (err != nil) != c.needsTrial {
			t.Errorf("CheckPrimary(%q, %q, false): got %v, want an error = %v", c.host, c.guest, err, c.needsTrial)
		}
		if err := CheckPrimary(c.host, c.guest, true); err != nil {
			t.Errorf("CheckPrimary(%q, %q, true): got %v, want nil", c.host, c.guest, err)
		}
	}
}
