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
