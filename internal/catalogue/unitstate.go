package catalogue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// State describes the current or most recent fault that a host has injected into itself.
type State struct {
	Fault  string // the name of the active fault, if any
	Failed string // why the last fault could not be injected
	Stuck  string // why the last fault could not be reverted
}

// CurrentState returns the state of this host.
func CurrentState(ctx context.Context) (st State, err error) {
	dir := filepath.Join(StateDir, unitDir)
	name, err := os.ReadFile(filepath.Join(dir, "fault"))
	if errors.Is(err, os.ErrNotExist) {
		return st, nil
	}
	if err != nil {
		return st, err
	}
	if on, err := unitActive(ctx); err != nil {
		return st, err
	} else if on {
		return State{Fault: string(name)}, nil
	}
	text, err := os.ReadFile(filepath.Join(dir, "says"))
	if err != nil {
		return st, fmt.Errorf("%s did not start: %w", name, err)
	}
	return parseOutcome(string(text)), nil
}

// unitActive reports whether the unit is starting, running or stopping.
func unitActive(ctx context.Context) (bool, error) {
	out, err := exec.CommandContext(ctx, "systemctl", "show", "--property=ActiveState", "--value", Unit).Output()
	if err != nil {
		return false, fmt.Errorf("systemctl: %w", err)
	}
	state := strings.TrimSpace(string(out))
	return state != "inactive" && state != "failed", nil
}

// parseOutcome interprets the output of a unit that has stopped.
func parseOutcome(says string) (st State) {
	lines := strings.Split(strings.TrimSpace(says), "\n")
	for i, line := range lines {
		switch line {
		case "failed":
			st.Failed = cmp.Or(strings.Join(lines[:i], "; "), "no reason was given")
		case "stuck":
			undo := filepath.Join(StateDir, unitDir, "undo")
			st.Stuck = fmt.Sprintf("%s; run sh %s to try again", strings.Join(lines, "; "), undo)
		case "undone": // possibly by a manual retry
			st.Stuck = ""
		}
	}
	return st
}
