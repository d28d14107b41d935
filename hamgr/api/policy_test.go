package api

import "testing"

func TestNegativeDurationsDoNotWrap(t *testing.T) {
	if got := milliseconds(-18446744073684); got >= 0 {
		t.Errorf("got %v, want a negative duration", got)
	}
}
