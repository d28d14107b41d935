package command

import (
	"context"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/commandtest"
)

// newNode returns a fake node for the commands to call.
func newNode(t *testing.T) *commandtest.Node { return commandtest.New(t, run) }

func run(ctx context.Context, args []string, out, errOut io.Writer) int {
	a := &App{Out: out, ErrOut: errOut}
	return a.Run(ctx, a.Root(), args)
}

func protection(phase core.Phase, generation uint64, change func(*apiv1.ProtectionStatus)) apiv1.Status {
	p := apiv1.ProtectionStatus{Protection: core.Protection{Order: core.Order{Domain: "web1", Mode: core.Buffer, UUID: "u-1", Epoch: 25 * time.Millisecond, Memory: 1 << 30}, Owner: core.Owner{Primary: "h1", Backup: "h2", Generation: generation, Phase: phase, Since: time.Now()}}}
	if change != nil {
		change(&p)
	}
	return apiv1.Status{Node: "h3", Leader: "h1", Index: 9, Protections: []apiv1.ProtectionStatus{p}}
}

// bodies returns the bodies of the requests that changed something.
func bodies(asked []string) (list []string) {
	for _, a := range asked {
		if method, rest, _ := strings.Cut(a, " "); method == "POST" {
			_, body, _ := strings.Cut(rest, " ")
			list = append(list, body)
		}
	}
	return list
}

// threeHosts returns a status with the hosts h1 to h3 and the guest web1.
func threeHosts(phase core.Phase, primary, backup string) apiv1.Status {
	s := protection(phase, 1, func(p *apiv1.ProtectionStatus) { p.Primary, p.Backup = primary, backup })
	for _, name := range []string{"h1", "h2", "h3"} {
		s.Nodes = append(s.Nodes, apiv1.NodeStatus{Node: core.Node{Name: name}, State: "alive"})
	}
	return s
}
