package safetext

import "testing"

func TestRedactURLs(t *testing.T) {
	for text, want := range map[string]string{
		`Get "http://bob:p@ss@db/up?key=1&b=2": refused`: `Get "http://xxxxx@db/up?xxxxx": refused`,
		"http://db/up?key=1: status 503":                 "http://db/up?xxxxx: status 503",
		"is http://db/a@b up? mail bob@example.com":      "is http://db/a@b up? mail bob@example.com",
	} {
		if got := RedactURLs(text); got != want {
			t.Errorf("RedactURLs(%q): got %q, want %q", text, got, want)
		}
	}
}

func TestRedactPaths(t *testing.T) {
	const text, want = `"https://bob:pw@chat/hooks/key?a=1" is not in /etc; use smtp://HOST`, `"https://xxxxx@chat/xxxxx" is not in /etc; use smtp://HOST`
	if got := RedactPaths(text); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
