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
	"sync"
	"time"
)

// Unit is the transient unit of systemd's in which a user's host does a fault. It undoes the fault when it ends, however it ends: nobody else
// is needed for that, neither hamgr nor a network.
const Unit = "hamgr-chaos"

const (
	unitDir = "unit" // in StateDir
	// answerFirst is for the answer to whoever has ordered a fault that ends hamgr, or cuts the host off.
	answerFirst = 300 * time.Millisecond
	undoLimit   = 30 * time.Second
)

// beginning is for those who begin at the same time: each writes the scripts of its unit.
var beginning sync.Mutex

// Begin has this host do a fault to itself.
func (f Fault) Begin(ctx context.Context, s Site, lasts time.Duration) error {
	if f.Users == "" || f.Order != "" {
		return fmt.Errorf("%s is not a fault that a host can inject itself", f.Name)
	}
	if err := f.Lacks(s); err != nil {
		return err
	}
	beginning.Lock()
	defer beginning.Unlock()
	if now, err := Now(ctx); err != nil {
		return err
	} else if now.Fault != "" {
		return fmt.Errorf("%s is already active there", now.Fault)
	}
	dir := filepath.Join(StateDir, unitDir)
	if err := errors.Join(os.RemoveAll(dir), os.MkdirAll(dir, 0o700)); err != nil {
		return err
	}
	do, undo := filepath.Join(dir, "do"), filepath.Join(dir, "undo")
	err := errors.Join(
		os.WriteFile(do, []byte(f.doing(s, lasts)), 0o600),
		os.WriteFile(undo, []byte(f.undoingAlways(s)), 0o600),
		os.WriteFile(filepath.Join(dir, "fault"), []byte(f.Name), 0o600),
	)
	if err != nil {
		return err
	}
	out, err := exec.CommandContext(ctx, "systemd-run", "--quiet", "--collect", "--unit="+Unit, "--description=hamgr chaos: "+f.Name,
		fmt.Sprintf("--property=RuntimeMaxSec=%d", int((lasts+undoLimit).Seconds())), fmt.Sprintf("--property=TimeoutStopSec=%d", int(undoLimit.Seconds())),
		"--property=ExecStopPost=/bin/sh "+undo, "/bin/sh", do).CombinedOutput()
	if err == nil {
		return nil
	}
	// Perhaps it has begun all the same. Its scripts go when it has ended.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), undoLimit)
	defer cancel()
	_ = exec.CommandContext(ctx, "systemctl", "stop", Unit).Run() // there may be none
	if on, e := active(ctx); on || e != nil {
		return fmt.Errorf("systemd-run: %w; %s may still be active: run systemctl stop %s to end it", err, f.Name, Unit)
	}
	return errors.Join(fmt.Errorf("systemd-run: %w: %s", err, strings.TrimSpace(string(out))), os.RemoveAll(dir))
}

// ownKernel is the first PID namespace of a kernel (PROC_PID_INIT_INO). Containers have others.
const ownKernel = "pid:[4026531836]"

// Lacks says what this host would need for it.
func (f Fault) Lacks(s Site) error {
	if f.Order != "" {
		return nil
	}
	if pids, _ := os.Readlink("/proc/self/ns/pid"); !f.Fits("container") && !f.Fits("stock") && pids != ownKernel {
		return errors.New("this host is a container, and shares its kernel with others")
	}
	if f.Vars["at"] == "$second" && s.Second == "" {
		return errors.New("this host has no second address")
	}
	for _, program := range append([]string{"systemd-run"}, f.Needs...) {
		if _, err := exec.LookPath(program); err != nil {
			return fmt.Errorf("this host has no %s", program)
		}
	}
	return nil
}

// doing is what the unit runs. What it has to say is in $dir/says, its last word on a line of its own.
func (f Fault) doing(s Site, lasts time.Duration) string {
	return fmt.Sprintf("%sexec >$dir/says 2>&1\nact() {\n%s\n}\nsleep %.3f\nact || { echo failed; exit 1; }\necho done\nsleep %.3f\n",
		f.Prelude(s, unitDir), Indent(f.Do), answerFirst.Seconds(), lasts.Seconds())
}

func (f Fault) undoingAlways(s Site) string {
	if f.Undo == "" {
		return ""
	}
	return fmt.Sprintf("%sexec >>$dir/says 2>&1\nundo() {\n%s\n}\nif undo; then echo undone; else echo stuck; fi\n", f.Prelude(s, unitDir), Indent(f.Undo))
}

// State is what a host does to itself.
type State struct {
	Fault  string // in force; empty: none
	Failed string // why the last one was not done
	Stuck  string // why the last one is not undone
}

// Now is the state of this host.
func Now(ctx context.Context) (st State, err error) {
	dir := filepath.Join(StateDir, unitDir)
	name, err := os.ReadFile(filepath.Join(dir, "fault"))
	if errors.Is(err, os.ErrNotExist) {
		return st, nil
	}
	if err != nil {
		return st, err
	}
	if on, err := active(ctx); err != nil {
		return st, err
	} else if on {
		return State{Fault: string(name)}, nil
	}
	text, err := os.ReadFile(filepath.Join(dir, "says"))
	if err != nil {
		return st, fmt.Errorf("%s did not start: %w", name, err)
	}
	return judged(string(text)), nil
}

// active says whether the unit is there, or is being ended.
func active(ctx context.Context) (bool, error) {
	out, err := exec.CommandContext(ctx, "systemctl", "show", "--property=ActiveState", "--value", Unit).Output()
	if err != nil {
		return false, fmt.Errorf("systemctl: %w", err)
	}
	state := strings.TrimSpace(string(out))
	return state != "inactive" && state != "failed", nil
}

// judged is what a unit that has ended has left behind.
func judged(says string) (st State) {
	lines := strings.Split(strings.TrimSpace(says), "\n")
	for i, line := range lines {
		switch line {
		case "failed":
			st.Failed = cmp.Or(strings.Join(lines[:i], "; "), "no reason was given")
		case "stuck":
			st.Stuck = fmt.Sprintf("%s; run sh %s to try again", strings.Join(lines, "; "), filepath.Join(StateDir, unitDir, "undo"))
		case "undone": // perhaps by hand
			st.Stuck = ""
		}
	}
	return st
}
