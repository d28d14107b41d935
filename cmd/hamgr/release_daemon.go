package main

import (
	"context"
	"errors"
	"os/exec"
	"strings"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// withDaemonStopped stops the daemon, calls f, and starts the daemon again. A running daemon would take the guests
// back, but a restarted one leaves them alone until it reaches the cluster. Stopping the daemon discards this host's
// replicas, and one of them may be the last copy of its guest, so the function refuses if there are any.
func (r *releaser) withDaemonStopped(ctx context.Context, daemonRunning bool, f func() error) error {
	// systemctl also fails for an inactive unit, so only its output counts.
	output, _ := exec.CommandContext(ctx, "systemctl", "is-active", "hamgr").Output()
	if state := strings.TrimSpace(string(output)); state != "active" && state != "activating" {
		if daemonRunning {
			return apiv1.Failure(apiv1.CodeConflict, "stop it, and try again", "hamgr is running here outside systemd")
		}
		return f()
	}

	replicas, err := r.host.Standbys(ctx)
	if err != nil {
		return err
	}
	if len(replicas) > 0 {
		return apiv1.Failure(apiv1.CodeConflict,
			"if their hosts are down, run hamgr cluster recover to resume them here, and try again; "+
				"if they are running, stop hamgr here and try again",
			"this host has the replicas of %s, which would be lost", strings.Join(replicas, ", "))
	}

	if text, err := exec.CommandContext(ctx, "systemctl", "stop", "hamgr").CombinedOutput(); err != nil {
		return apiv1.Failure(apiv1.CodeFailed, "stop it, and try again", "could not stop hamgr on this host: %s", text)
	}
	err = f()
	text, startErr := exec.CommandContext(ctx, "systemctl", "start", "--no-block", "hamgr").CombinedOutput()
	if startErr != nil {
		err = errors.Join(err, apiv1.Failure(apiv1.CodeFailed, "systemctl start hamgr",
			"hamgr was stopped, and failed to start again: %s", text))
	}
	return err
}
