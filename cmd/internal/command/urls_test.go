package command

import (
	"slices"
	"testing"
)

func TestParseURLs(t *testing.T) {
	got, err := parseURLs("10.0.0.2, h3:7500,https://h4/,fd00::5,http://proxy")
	want := []string{
		"https://10.0.0.2:7400", "https://h3:7500", "https://h4:7400", "https://[fd00::5]:7400", "http://proxy",
	}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v, want %q", got, err, want)
	}
	for _, bad := range []string{"ssh://h1", "h1,", "https://", "h1:port"} {
		if _, err := parseURLs(bad); ExitCode(err) != 2 {
			t.Errorf("%q: got %v, want a usage error", bad, err)
		}
	}
}

func FuzzParseURLs(f *testing.F) {
	for _, seed := range []string{"10.0.0.1,https://h2", "::1", "http://["} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		urls, err := parseURLs(text)
		if err != nil && ExitCode(err) != 2 {
			t.Errorf("got %v, want a usage error", err)
		}
		if err == nil && len(urls) == 0 {
			t.Error("got no URLs, want at least one")
		}
	})
}
