package testbed

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"time"

	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/identity"
)

// enroll gives the managers their identities. All of them begin the cluster, so that it has no first one.
func enroll(dir string, hosts int) error {
	if err := os.RemoveAll(dir); err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	managers := map[string]string{}
	for i := 1; i <= hosts; i++ {
		managers[fmt.Sprint("h", i)] = fmt.Sprint("10.77.0.", i)
	}
	a, err := identity.NewAuthority("lab")
	for name, addr := range managers {
		if err == nil {
			err = a.Enroll(filepath.Join(dir, name), name, netip.MustParseAddr(addr))
		}
		if err == nil {
			d := config.Default()
			err = config.WriteKnown(filepath.Join(dir, name), config.Known{Node: name, Addr: addr, Cluster: d.Cluster, Managers: managers, Port: d.Port})
		}
	}
	if err == nil {
		err = a.Save(filepath.Join(dir, "h1")) // the other managers get the key from there
	}
	return err
}

// join makes hosts nodes of the cluster, which the managers have begun.
func (b *Bed) join(ctx context.Context, hosts []string) error {
	ctx, cancel := context.WithTimeout(ctx, b.patience*2*time.Minute)
	defer cancel()
	for _, h := range hosts {
		for {
			token, err := b.token(ctx, "h1", h)
			if err != nil {
				return err
			}
			if _, err = b.Hamgr(ctx, h, "join", token, "--addr", b.Host(h).IP, "--identity", identityDir+h); err == nil {
				break
			}
			if ctx.Err() != nil {
				return err
			}
			time.Sleep(b.patience * 100 * time.Millisecond) // the cluster has not begun
		}
	}
	return nil
}

// token asks a manager for a token with which a host can join.
func (b *Bed) token(ctx context.Context, manager, host string) (string, error) {
	var answer struct{ Token string }
	err := b.json(ctx, &answer, manager, "token", "create", host, "--addr", b.Host(manager).IP, "--identity", identityDir+manager, "-o", "json")
	return answer.Token, err
}

// identityDir has a directory for each host.
const identityDir = "/opt/hamgr/identity/"
