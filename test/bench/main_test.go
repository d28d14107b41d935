package main

import (
	"strings"
	"testing"
)

func TestUnknownSection(t *testing.T) {
	if err := measure(t.Context(), "failover,nosuch", t.TempDir()); err == nil || !strings.Contains(err.Error(), `no section "nosuch"`) {
		t.Errorf("%v", err)
	}
}
