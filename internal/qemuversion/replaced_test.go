package qemuversion

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

func TestReplaced(t *testing.T) {
	program, err := os.ReadFile("/bin/sleep")
	if err != nil {
		t.Skip(err)
	}
	path := filepath.Join(t.TempDir(), "sleep")
	install := func() { // as a package manager does
		if err := os.WriteFile(path+".new", program, 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.Rename(path+".new", path); err != nil {
			t.Fatal(err)
		}
	}

	install()
	cmd := exec.CommandContext(t.Context(), path, "3600")
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	if replaced, err := Replaced(cmd.Process.Pid); replaced || err != nil {
		t.Errorf("before the update: got %v, %v, want false", replaced, err)
	}

	install()
	if replaced, err := Replaced(cmd.Process.Pid); !replaced || err != nil {
		t.Errorf("after the update: got %v, %v, want true", replaced, err)
	}
	_ = cmd.Process.Kill()
	_ = cmd.Wait()
	if _, err := Replaced(cmd.Process.Pid); err == nil {
		t.Error("after the exit: got no error, want one")
	}
}
