package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/test/check"
)

const roleVariable = "SLOWCALLS_TEST_MAIN"

func TestMain(m *testing.M) {
	if os.Getenv(roleVariable) != "" {
		main()
		return
	}
	os.Exit(m.Run())
}

// Only the first allocation and the last reference of the guest's memory are delayed, and small files are not.
func TestDelays(t *testing.T) {
	memory, err := os.MkdirTemp("/dev/shm", "slowcalls-")
	check.Must(t, err)
	defer os.RemoveAll(memory)
	dir := t.TempDir()
	const script = `truncate -s 16M "$1/ram" && fallocate -l 16M "$1/ram" && fallocate -l 16M "$1/ram"
truncate -s 1M "$1/rom" && fallocate -l 1M "$1/rom" && rm "$1/rom"
ln "$1/ram" "$1/link" && rm "$1/link" "$1/ram"
truncate -s 1T disk && rm disk`
	self, err := os.Executable()
	check.Must(t, err)
	cmd := exec.CommandContext(t.Context(), self,
		"-memory-mib=16", "-memory-scale=32", "-disk-scale=0.125", "-log=delays", "sh", "-ec", script, "sh", memory)
	cmd.Dir, cmd.Env, cmd.WaitDelay = dir, append(os.Environ(), roleVariable+"=1"), check.Patience
	began := time.Now()
	if text, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, text)
	}
	took := time.Since(began)
	delays, err := os.ReadFile(filepath.Join(dir, "delays"))
	check.Must(t, err)
	const want = "allocate 0.500000, free 0.075000, delete 0.256000"
	got := strings.ReplaceAll(strings.TrimSpace(string(delays)), "\n", ", ")
	if got != want || took < 831*time.Millisecond {
		t.Errorf("got %q within %v, want %q", got, took, want)
	}
}
