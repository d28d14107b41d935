package testbed

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// WaitStatus polls a host until ok likes what it sees; ok gets g1, or nil.
func (b *Bed) WaitStatus(
	ctx context.Context, host string, limit time.Duration, what string,
	ok func(apiv1.Status, *apiv1.ProtectionStatus) bool,
) (apiv1.Status, error) {
	return b.AwaitStatus(ctx, host, limit, what, func(s apiv1.Status) bool {
		if len(s.Protections) == 0 {
			return ok(s, nil)
		}
		return ok(s, &s.Protections[0])
	})
}

// WaitCluster waits until all hosts are there and a leader is known.
func (b *Bed) WaitCluster(ctx context.Context) error { return b.WaitNodes(ctx, len(b.hosts)) }

// WaitNodes waits until so many nodes are alive and a leader is known.
func (b *Bed) WaitNodes(ctx context.Context, want int) error {
	_, err := b.WaitStatus(ctx, "h1", 5*time.Minute, fmt.Sprint(want, " nodes alive"),
		func(s apiv1.Status, _ *apiv1.ProtectionStatus) bool {
			n := 0
			for _, x := range s.Nodes {
				if x.State == "alive" {
					n++
				}
			}
			return s.Leader != "" && n == want
		})
	return err
}

// Check waits until hamgr check passes on each host. It retries, because QEMU may start more slowly than hamgr allows.
func (b *Bed) Check(ctx context.Context) error {
	for _, h := range b.hosts {
		for end := time.Now().Add(b.patience * time.Minute); ; time.Sleep(time.Second) {
			text, err := b.Hamgr(ctx, h, "check")
			if err == nil && !strings.Contains(text, "supports COLO") { // hamgr only warns about this.
				err = fmt.Errorf("QEMU on %s did not pass the COLO probe: %s", h, text)
			}
			if err == nil {
				break
			}
			if time.Now().After(end) || ctx.Err() != nil {
				return err
			}
		}
	}
	return nil
}
