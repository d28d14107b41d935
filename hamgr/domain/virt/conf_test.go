package virt

import (
	"maps"
	"strings"
	"testing"
)

// FuzzSettings checks that leading comments do not change the result, and that the parsed settings can be parsed
// again.
func FuzzSettings(f *testing.F) {
	f.Add("a = 1\nb = \"x\" # c\r\nc = [\n 'y', 2\n]\n\ufeffd=\"\"\"\n\"\"\"")
	f.Fuzz(func(t *testing.T, text string) {
		got := ParseConf(text)
		var again strings.Builder
		for name, value := range got {
			again.WriteString("# " + name + "\n\t" + name + "=" + value + "\r\n")
		}
		if second := ParseConf(again.String()); !maps.Equal(got, second) {
			t.Errorf("got %q from the parsed settings, want %q", second, got)
		}
	})
}
