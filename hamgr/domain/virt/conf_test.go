package virt

import (
	"maps"
	"strings"
	"testing"
)

// FuzzSettings: whatever is in a file, comments in front of it change nothing, and what is read can be read again.
func FuzzSettings(f *testing.F) {
	f.Add("a = 1\nb = \"x\" # c\r\nc = [\n 'y', 2\n]\n\ufeffd=\"\"\"\n\"\"\"")
	f.Fuzz(func(t *testing.T, text string) {
		got := ParseConf(text)
		var again strings.Builder
		for name, value := range got {
			again.WriteString("# " + name + "\n\t" + name + "=" + value + "\r\n")
		}
		if second := ParseConf(again.String()); !maps.Equal(got, second) {
			t.Errorf("%q, and then %q", got, second)
		}
	})
}
