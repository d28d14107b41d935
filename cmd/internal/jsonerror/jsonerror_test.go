package jsonerror

import (
	"strings"
	"testing"
)

func TestWanted(t *testing.T) {
	for line, want := range map[string]bool{
		"status -o json":            true,
		"status --typo -ojson web1": true,
		"-o=json status":            true,
		"stop -yo json":             true,
		"status --output json":      true,
		"status --output=json":      true,
		"status -o wide -o json":    true,
		"status -o json -o wide":    false,
		"status -owide json":        false,
		"status -o":                 false,
		"status json":               false,
		"chaos --only json":         false,
		"solo web1 -- ip -o json":   false,
	} {
		if got := Wanted(strings.Fields(line)); got != want {
			t.Errorf("%s: got %t, want %t", line, got, want)
		}
	}
}
