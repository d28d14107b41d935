package member

import (
	"strings"
	"testing"
)

func TestReadToken(t *testing.T) {
	const token = "10.0.0.1:7400/h2/3b7c/WX5T"
	for _, input := range []string{token, token + "\r\n", "\ufeff" + token + "\n", "  hamgr join " + token + "\n"} {
		if got, err := ReadToken("-", strings.NewReader(input)); err != nil || got.String() != token {
			t.Errorf("%q: got %v, %v, want %s", input, got, err, token)
		}
	}
	for _, input := range []string{"", "h2/3b7c/WX5T", strings.Repeat("x", 2*maxTokenInput)} {
		if _, err := ReadToken("-", strings.NewReader(input)); err == nil || strings.Contains(err.Error(), "WX5T") {
			t.Errorf("%.40q: got %v, want an error that does not quote the input", input, err)
		}
	}
}
