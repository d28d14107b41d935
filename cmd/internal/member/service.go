package member

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/internal/wait"
)

const (
	// startTimeout limits the wait for a new node to start and register.
	startTimeout = 30 * time.Second
	// voteTimeout limits the subsequent wait for the nodes to become managers. Until they are, hamgr check warns.
	voteTimeout = 5 * time.Second
)

// AddNoStartFlag adds the --no-start flag, which Start obeys.
func (l *Local) AddNoStartFlag(c *cobra.Command) {
	c.Flags().BoolVar(&l.noStart, "no-start", false, "do not enable and start the service")
}

// Start enables and starts the systemd service, and returns the cluster's status once this node has registered. If the
// user has to do something, manualStep says what. That is the case without systemd, with --no-start, if --config or
// --identity names files that the service would not find, and if the service fails to start.
func (l *Local) Start(ctx context.Context, cfg config.Config) (s apiv1.Status, manualStep string) {
	const startCommand = "systemctl enable --now hamgr"
	_, err := os.Stat("/run/systemd/system")
	if err != nil || l.noStart || l.Path != config.DefaultPath || l.Identity != "" {
		return s, startCommand
	}

	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	// The service may already be running without an identity, so it is restarted.
	for _, args := range [][]string{{"enable", "hamgr"}, {"restart", "--no-block", "hamgr"}} {
		if text, err := exec.CommandContext(ctx, "systemctl", args...).CombinedOutput(); err != nil {
			return s, fmt.Sprintf("%s, which just failed: %s", startCommand, strings.TrimSpace(string(text)))
		}
	}

	c := client.NewSocketClient(cfg.Socket)
	for wait.Sleep(ctx, 100*time.Millisecond) == nil {
		s, _ = c.Status(ctx) // It fails until the daemon listens.
		if s.Leader != "" && slices.ContainsFunc(s.Nodes, func(n apiv1.NodeStatus) bool { return n.Name == s.Node }) {
			awaitVotes(ctx, s, c.Status)
			// After an error, hamgr check says so later.
			results, _ := client.Get[[]apiv1.CheckResult](ctx, c, "/v1/check")
			l.failedChecks = slices.DeleteFunc(results, func(r apiv1.CheckResult) bool { return r.OK })
			return s, ""
		}
	}

	return s, "the service has started, but has not joined the cluster yet; see journalctl -u hamgr"
}

// awaitVotes waits, after the third node has joined, until the cluster has enough managers for a failover. Until then,
// Limits lists failures that guests would not survive. status fetches the current status.
func awaitVotes(ctx context.Context, s apiv1.Status, status func(context.Context) (apiv1.Status, error)) {
	ctx, cancel := context.WithTimeout(ctx, voteTimeout)
	defer cancel()
	for len(s.Nodes) == 3 && len(s.Limits) > 0 && wait.Sleep(ctx, 100*time.Millisecond) == nil {
		s, _ = status(ctx) // An error ends the wait, which is only a convenience.
	}
}

// WarnOfFailedChecks prints the requirements that the service did not meet after Start.
func (l *Local) WarnOfFailedChecks(w io.Writer) {
	for _, r := range l.failedChecks {
		fmt.Fprintf(w, "warning: the check %q fails on this host: %s\n", r.Name, r.Detail)
		if r.Advice != "" {
			fmt.Fprintln(w, "  "+r.Advice)
		}
	}
}
