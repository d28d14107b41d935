package virt

import "testing"

// TestPauseReason checks that the pause for a checkpoint is not mistaken for a suspend.
func TestPauseReason(t *testing.T) {
	for text, want := range map[string]string{
		"<!--\nWARNING: ...\n-->\n\n<domstatus state='paused' reason='user' pid='73'>": PausedByUser,
		"<domstatus state='paused' reason='unknown' pid='73'>":                         "",
		"<domstatus state='paused' reason='panicked' pid='73'>":                        "panicked",
		"<domstatus state='crashed' reason='panicked' pid='73'>":                       PausedByPanic,
		"<domstatus state='pmsuspended' reason='unknown' pid='73'>":                    PausedBySleep,
		"<domstatus state='running' reason='unpaused' pid='73'>":                       "",
		"<domstatus state='paused' reas":                                               "",
	} {
		if got := parsePauseReason([]byte(text)); got != want {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
	}
}

// TestDisabledLinks checks that a link which a user has set down is found in libvirt's status file.
func TestDisabledLinks(t *testing.T) {
	off := parseDisabledLinks([]byte(`<domstatus state='running' reason='booted' pid='42'><domain type='kvm' id='1'><devices>
  <interface type='bridge'><target dev='vnet0'/><link state='down'/></interface>
  <interface type='bridge'><target dev='vnet1'/></interface></devices></domain></domstatus>`))
	if !off["vnet0"] || off["vnet1"] {
		t.Errorf("got the disabled links %v, want only vnet0", off)
	}
}
