package definition

import (
	"strings"
	"testing"
)

// TestWordsOf: what libvirt adds to a definition is not its user's change. What the user changes is.
func TestWordsOf(t *testing.T) {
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
			t.Errorf("%s: the same: %v, %v", c.what, defined == running, err)
		}
	}
}
