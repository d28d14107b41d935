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

// TestStoredDigestStillMatches has a definition as libvirt 12 completes it, and the digest that release 0.1.3313 stored.
func TestStoredDigestStillMatches(t *testing.T) {
	const stored = "0ebe9a9d1a2008e9500f59141a180c16f675d512480788ce5f621b51273577ac"
	got, err := digestXML(`<domain type='kvm'><name>g1</name><devices>
<video><model type='vga' vram='16384' heads='1' primary='yes' device='VGA'/></video></devices></domain>`)
	if err != nil || got != stored {
		t.Errorf("got %s (%v), want %s", got, err, stored)
	}
}
