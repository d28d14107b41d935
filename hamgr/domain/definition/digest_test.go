package definition

import (
	"strings"
	"testing"
)

// TestDigestXML checks that a digest ignores what libvirt adds to a definition, and changes with the user's edits.
func TestDigestXML(t *testing.T) {
	running, err := digestXML(runningWords)
	must(t, err)
	for _, c := range []struct {
		what, old, new string
		same           bool
	}{
		{"as it was", "", "", true},
		{"more memory", "65536", "131072", false},
		{"another disk", "/srv/web1", "/srv/web2", false},
		{"a title", "<memory", "<title>mine</title><memory", false},
		{"another watchdog", "action='reset'", "action='poweroff'", false},
	} {
		defined, err := digestXML(strings.Replace(definedWordsOfIt, c.old, c.new, 1))
		if err != nil || (defined == running) != c.same {
			t.Errorf("%s: got equal digests = %v (%v), want %v", c.what, defined == running, err, c.same)
		}
	}
}
