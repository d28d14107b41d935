package safetext

import (
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"
)

func TestLine(t *testing.T) {
	for _, c := range []struct {
		name, text string
		limit      int
		want       string
	}{
		{"ordinary text", `größe  "a" <b> 日本`, 100, `größe  "a" <b> 日本`},
		{"exactly the limit", "12345678", 8, "12345678"},
		{"one byte too long", "123456789", 8, "12345..."},
		{"cut inside a character", "1234日本語", 8, "1234..."},
		{"escape sequence", "\x1b[2Jok\a", 100, "?[2Jok?"},
		{"8-bit control sequence", "\u009b2J\x9b2J", 100, "?2J?2J"},
		{"line breaks", "a\r\nb\tc\u2028d", 100, "a  b c d"},
		{"right-to-left override", "web\u202e1", 100, "web?1"},
		{"no room for the ellipsis", "abc", 2, ""},
	} {
		if got := Line(c.text, c.limit); got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

func TestBlock(t *testing.T) {
	if got, want := Block("a\tb\n\x1b]0;title\a\rc"), "a\tb\n?]0;title? c"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func FuzzLine(f *testing.F) {
	f.Add("\x1b[2J日本\xff\n", uint8(9))
	f.Fuzz(func(t *testing.T, text string, limit uint8) {
		got := Line(text, int(limit))
		if len(got) > int(limit) || !utf8.ValidString(got) || strings.ContainsFunc(got, unicode.IsControl) {
			t.Fatalf("got %q, want at most %d bytes of printable text", got, limit)
		}
		if again := Line(got, int(limit)); again != got {
			t.Fatalf("second pass: got %q, want %q", again, got)
		}
	})
}
