package main

import (
	"os/exec"
	"testing"
)

// TestRebootPlan runs the unit tests of the filters that plan the reboot playbook.
func TestRebootPlan(t *testing.T) {
	if _, err := exec.LookPath("python3"); err != nil {
		t.Skip(err)
	}
	cmd := exec.CommandContext(t.Context(), "python3", "-B", "../../ansible/tests/test_rolling.py")
	if text, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("got %v, want the filters' tests to pass:\n%s", err, text)
	}
}
