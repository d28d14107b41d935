package days

import (
	"testing"
	"time"
)

func TestExpand(t *testing.T) {
	for text, want := range map[string]string{
		"30d": "720h", "1d12h": "24h12h", "0d": "0h", "99999d": "2399976h",
		"100000d": "100000d", "1.5d": "1.5d", "12h1d": "12h1d", "90m": "90m", "": "",
	} {
		if got := Expand(text); got != want {
			t.Errorf("got %q for %q, want %q", got, text, want)
		}
	}
}

func TestParseDuration(t *testing.T) {
	if got, err := ParseDuration("1d12h"); got != 36*time.Hour || err != nil {
		t.Errorf("got %v, %v, want 36h", got, err)
	}
	if got, err := ParseDuration("1.5d"); err == nil {
		t.Errorf("got %v for a fraction of a day, want an error", got)
	}
}
