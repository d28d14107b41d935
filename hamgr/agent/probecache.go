package agent

import (
	"context"
	"fmt"
	"os"
	"sync"

	"github.com/hamgr/hamgr/qmp/colo"
)

// probeCache remembers what a QEMU binary could do, until the binary changes.
type probeCache struct {
	mu   sync.Mutex // one probe at a time
	seen map[string]colo.Report
}

func (c *probeCache) probe(ctx context.Context, emulator string, kvm bool) (colo.Report, error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	st, err := os.Stat(emulator)
	if err != nil {
		return colo.Report{Missing: err.Error(), Advice: "install QEMU"}, nil
	}
	key := fmt.Sprint(emulator, kvm, st.ModTime(), st.Size())
	if r, ok := c.seen[key]; ok {
		return r, nil
	}

	r, err := colo.Probe(ctx, emulator, kvm)
	if err != nil || !r.OK { // A failure is not cached, because its cause may be temporary.
		return r, err
	}
	if c.seen == nil {
		c.seen = map[string]colo.Report{}
	}
	c.seen[key] = r
	return r, nil
}
