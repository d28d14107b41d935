package member

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/internal/wait"
)

const (
	// startLimit bounds the wait until a new node has started and registered.
	startLimit = 30 * time.Second
	// voteLimit bounds the wait for the votes that the cluster gives then. Until they count, hamgr check warns.
	voteLimit = 5 * time.Second
)

// AddStart gives a command that makes a node the flag for Start.
func (l *Local) AddStart(c *cobra.Command) {
	c.Flags().BoolVar(&l.noStart, "no-start", false, "do not enable and start the service")
}

// Start has systemd run hamgr, now and when the machine boots, and returns the cluster as it is once this node is a part of it. todo
// is what is left to people: the service would not find this node's files, or has not started.
func (l *Local) Start(ctx context.Context, cfg config.Config) (s apiv1.Status, todo string) {
	const byHand = "systemctl enable --now hamgr"
	if _, err := os.Stat("/run/systemd/system"); err != nil || l.noStart || l.Path != config.DefaultPath || l.Identity != "" {
		return s, byHand
	}
	ctx, cancel := context.WithTimeout(ctx, startLimit)
	defer cancel()
	for _, args := range [][]string{{"enable", "hamgr"}, {"restart", "--no-block", "hamgr"}} { // it may run already, without an identity
		if text, err := exec.CommandContext(ctx, "systemctl", args...).CombinedOutput(); err != nil {
			return s, fmt.Sprintf("%s, which just failed: %s", byHand, strings.TrimSpace(string(text)))
		}
	}
	c := client.NewSocketClient(cfg.Socket)
	for wait.For(ctx, 100*time.Millisecond) == nil {
		s, _ = c.Status(ctx)
		for _, n := range s.Nodes {
			if n.Name == s.Node && s.Leader != "" {
				awaitVotes(ctx, s, c.Status)
				return s, ""
			}
		}
	}
	return s, "the service has started, but has not joined the cluster yet; see journalctl -u hamgr"
}

// awaitVotes waits until the third node has made a failover possible.
func awaitVotes(ctx context.Context, s apiv1.Status, status func(context.Context) (apiv1.Status, error)) {
	ctx, cancel := context.WithTimeout(ctx, voteLimit)
	defer cancel()
	for len(s.Nodes) == 3 && len(s.Limits) > 0 && wait.For(ctx, 100*time.Millisecond) == nil {
		s, _ = status(ctx)
	}
}

// nextStep is for somebody who has just added a node.
func nextStep(s apiv1.Status) string {
	if len(s.Nodes) < 3 {
		return "Next: run hamgr join on a third host, or on a witness. Failover needs at least three nodes."
	}
	return "Next: hamgr protect GUEST, on any host. Run hamgr check to verify this host's setup."
}
