package main

import (
	"regexp"
	"strings"
	"testing"
)

// A picture that is drawn again from the same results must not change.
func TestGridIsDrawnInOrder(t *testing.T) {
	for range 20 { // The order of a map varies.
		var p picture
		axis{to: 4, size: 100}.drawGrid(&p, 0, 10, map[float64]string{3: "c", 1: "a", 4: "d", 2: "b"})

		labels := regexp.MustCompile(`<[^>]*>`).ReplaceAllString(p.String(), "")
		if got, want := strings.Join(strings.Fields(labels), " "), "a b c d"; got != want {
			t.Fatalf("got the labels %q, want %q", got, want)
		}
	}
}
