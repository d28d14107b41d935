package agent

import (
	"context"
	"os"
	"sync"

	"github.com/hamgr/hamgr/bufferqdisc/input"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/internal/hostcheck"
)

// Preflight runs the checks of Agent.Check on a host that has no daemon and no cluster. It does not touch any guest.
func Preflight(ctx context.Context, c node.Config, libvirt *virt.Host) []apiv1.CheckResult {
	a := &Agent{node: &node.Node{Config: c, Libvirt: libvirt}, ready: make(chan struct{})}
	close(a.ready)
	return a.Check(ctx)
}

// esp caches a successful ESP probe. A failure is not cached, because the administrator may load the modules later.
var esp struct {
	sync.Mutex
	works bool
}

// encryptionWarnings warns if this host is configured to encrypt the copies of incoming packets but cannot.
func (a *Agent) encryptionWarnings() []string {
	if !a.node.EncryptInput {
		return nil
	}
	esp.Lock()
	defer esp.Unlock()
	esp.works = esp.works || input.ProbeESP() == nil
	if esp.works {
		return nil
	}
	return []string{apiv1.NoESPWarning + " on " + a.node.Name + ", so a failover would lose incoming packets; " +
		hostcheck.ESPAdvice(os.DirFS("/")) + ", use --input=off, or on a trusted network set encrypt_input: false"}
}
