package agent

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/hamgr/hamgr/bufferqdisc"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/shell"
)

// Held lists the running guests whose network is still blocked or disconnected by a daemon that has exited.
func Held(ctx context.Context, host *virt.Host) (names []string, err error) {
	running, err := host.Running(ctx)
	if err != nil {
		return nil, err
	}
	isolated, err := virt.IsolatedGuests()
	if err != nil {
		return nil, fmt.Errorf("list the isolated guests: %w", err)
	}

	for _, name := range running {
		info, err := host.Inspect(ctx, name)
		if errors.Is(err, virt.ErrNoDomain) {
			continue
		}
		if err != nil {
			return names, err
		}
		blocked, err := bufferqdisc.Left(node.Taps(info.NICs))
		if err != nil {
			return names, fmt.Errorf("inspect the network of %s: %w", name, err)
		}
		if blocked || isolated[info.UUID] {
			names = append(names, name)
		}
	}
	return names, nil
}

// ReleaseAdvice tells an operator how to release guests that are waiting for hamgr.
func ReleaseAdvice(names []string) string {
	var args []string
	for _, name := range names {
		args = append(args, shell.Arg(name))
	}
	return "if the guest is not running on another host, start it here and restore its network with: " +
		"hamgr release " + strings.Join(args, " ")
}
