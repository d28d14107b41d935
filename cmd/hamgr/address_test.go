package main

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/config"
)

func TestNewAddressNamesTheCause(t *testing.T) {
	for text, want := range map[string]string{"0.0.0.0": "wildcard", "::": "wildcard", "h1": "unable to parse IP"} {
		_, err := newAddress(config.Config{Addr: "127.0.0.1", DataDir: t.TempDir()}, []string{text})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v for %s, want an error with %q", err, text, want)
		}
	}
}
