package catalogue

import (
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

// Unit is the transient systemd unit in which a user's host injects a fault into itself. systemd reverts the fault when
// the unit stops for any reason, so that depends on neither hamgr nor the network.
const Unit = "hamgr-chaos"

const (
	unitDir = "unit" // the subdirectory of StateDir for the unit's scripts and output
	// replyDelay lets the reply to the request leave before a fault kills hamgr or disconnects the host.
	replyDelay = 300 * time.Millisecond
	undoLimit  = 30 * time.Second
)

// beginMu serializes calls of Begin, which all write to the same directory.
var beginMu sync.Mutex

// Begin starts the unit that injects the fault into this host and reverts it after the duration lasts.
func (f Fault) Begin(ctx context.Context, s Site, lasts time.Duration) error {
	if f.Users == "" || f.Order != "" {
		return fmt.Errorf("%s is not a fault that a host can inject itself", f.Name)
	}
	if err := f.CheckHost(s); err != nil {
		return err
	}

	s, err := f.withUplinks(s, hostDevices)
	if err != nil {
		return err
	}
	beginMu.Lock()
	defer beginMu.Unlock()

	if now, err := CurrentState(ctx); err != nil {
		return err
	} else if now.Fault != "" {
		return fmt.Errorf("%s is already active there", now.Fault)
	}

	dir := filepath.Join(StateDir, unitDir)
	if err := errors.Join(os.RemoveAll(dir), os.MkdirAll(dir, 0o700)); err != nil {
		return err
	}
	do, undo := filepath.Join(dir, "do"), filepath.Join(dir, "undo")
	err = errors.Join(
		os.WriteFile(do, []byte(f.doScript(s, lasts)), 0o600),
		os.WriteFile(undo, []byte(f.undoScript(s)), 0o600),
		os.WriteFile(filepath.Join(dir, "fault"), []byte(f.Name), 0o600),
	)
	if err != nil {
		return err
	}

	out, err := exec.CommandContext(ctx, "systemd-run", "--quiet", "--collect",
		"--unit="+Unit, "--description=hamgr chaos: "+f.Name,
		fmt.Sprintf("--property=RuntimeMaxSec=%d", int((lasts+undoLimit).Seconds())),
		fmt.Sprintf("--property=TimeoutStopSec=%d", int(undoLimit.Seconds())),
		"--property=ExecStopPost=/bin/sh "+undo, "/bin/sh", do).CombinedOutput()
	if err == nil {
		return nil
	}

	// The unit may have started despite the error. Remove its scripts only once it has stopped.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), undoLimit)
	defer cancel()
	_ = exec.CommandContext(ctx, "systemctl", "stop", Unit).Run() // the unit may not exist
	if on, e := unitActive(ctx); on || e != nil {
		return fmt.Errorf("systemd-run: %w; %s may still be active: run systemctl stop %s to end it", err, f.Name, Unit)
	}
	return errors.Join(fmt.Errorf("systemd-run: %w: %s", err, strings.TrimSpace(string(out))), os.RemoveAll(dir))
}
