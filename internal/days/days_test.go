package days

import "testing"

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
