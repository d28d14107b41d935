package main

import (
	"os"
	"testing"

	"github.com/hamgr/hamgr/test/check"
)

func TestServeCheckWarnsOfAWrongUnit(t *testing.T) {
	dir := t.TempDir()
	check.Must(t, os.WriteFile(dir+"/hamgr.yaml", []byte("node: h1\nheartbeat: {timeout: 500m}"), 0o600))
	newNode(t).Want(t, 0, `"warnings"`, "heartbeat.timeout: 8h20m0s",
		"serve", "--check", "--config", dir+"/hamgr.yaml", "--identity", dir, "-o", "json")
}
