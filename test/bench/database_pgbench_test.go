package main

import (
	"slices"
	"testing"
)

func TestParseTransactionLog(t *testing.T) {
	got, err := parseTransactionLog("0 1 2500 0 1700000000 5\n7 1 1000000 0 1700000001 9\n")
	if want := []float64{2.5, 1000}; !slices.Equal(got, want) || err != nil {
		t.Errorf("got %v and error %v, want %v", got, err, want)
	}
	for _, log := range []string{"", "0 1 failed 0 1700000000 5\n"} {
		if got, err := parseTransactionLog(log); err == nil {
			t.Errorf("got %v for %q, want an error", got, log)
		}
	}
}
