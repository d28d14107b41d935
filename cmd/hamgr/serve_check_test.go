package main

import (
	"os"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/test/check"
)

func TestServeCheckWarnsOfAWrongUnit(t *testing.T) {
	dir := t.TempDir()
	check.Must(t, os.WriteFile(dir+"/hamgr.yaml", []byte("node: h1\nheartbeat: {timeout: 500m}"), 0o600))
	newNode(t).Want(t, 0, `"warnings"`, "heartbeat.timeout: 8h20m0s",
		"serve", "--check", "--config", dir+"/hamgr.yaml", "--identity", dir, "-o", "json")
}

func TestServeCheckOmitsAnEmptyListOfWarnings(t *testing.T) {
	dir := t.TempDir()
	check.Must(t, os.WriteFile(dir+"/hamgr.yaml", []byte("node: h1"), 0o600))
	code, out, errOut := newNode(t).Hamgr(t,
		"serve", "--check", "--config", dir+"/hamgr.yaml", "--identity", dir, "-o", "json")
	if code != 0 || !strings.Contains(out, `"valid"`) || strings.Contains(out, `"warnings"`) || errOut != "" {
		t.Errorf("got exit code %d, %q and %q, want a valid file without warnings", code, out, errOut)
	}
}
