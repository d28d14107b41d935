package identity

import (
	"strings"
	"testing"
)

func FuzzParseToken(f *testing.F) {
	f.Add("10.0.0.1:7400/h2/0123/secret\n")
	f.Add("[::1]:7400/+//")
	f.Fuzz(func(t *testing.T, text string) {
		token, err := ParseToken(text)
		if err == nil && (token.secret == "" || token.String() != strings.TrimSpace(text)) {
			t.Fatalf("got %q, want %q with a secret", token, text)
		}
	})
}
