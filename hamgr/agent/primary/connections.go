package primary

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/hostnet"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/hamgr/tickle"
	"github.com/hamgr/hamgr/internal/wait"
)

const (
	// connectionsEvery is the time between two looks at the guest's segments, and between two rounds of tickles. Linux answers one
	// tickle of a connection in half a second.
	connectionsEvery = 600 * time.Millisecond
	// shareAgain is how often a list that has not changed is sent, for a host that has lost it.
	shareAgain = 30 * time.Second
)

// connections follows the TCP connections of a guest that runs here, and tickles them when it has booted. The hosts that may have to
// boot it know them, too.
type connections struct {
	*guest
	table *tickle.Table

	ports      map[string]*tickle.Port // by the address of the card; nil: they are not open
	generation uint64                  // in which they were opened

	shared     []apiv1.Connection // sorted by address
	sharedWith []string
	sharedAt   time.Time
}

func (g *guest) watchConnections(ctx context.Context, uuid string) {
	c := &connections{guest: g, table: tickle.NewTable(g.node.Connections(uuid), time.Now())}
	defer c.closePorts()
	for wait.Sleep(ctx, connectionsEvery) == nil {
		o, runs := c.runsHere()
		if !runs {
			continue
		}
		c.read(ctx, o)
		if c.booted.Swap(false) { // after the read, which has segments from before the boot
			c.table.Booted(time.Now())
		}
		for _, due := range c.table.Due(time.Now()) {
			if port := c.ports[due.MAC]; port != nil && c.node.Leased(c.node.Cluster.State()) {
				_ = port.Tickle(due) // the client notices later without it
			}
		}
		c.share(ctx, o)
	}
}

func (c *connections) read(ctx context.Context, o core.Protection) {
	if c.ports == nil || c.generation != o.Generation { // it may have other cards
		c.openPorts(ctx, o)
	}
	now := time.Now()
	for _, port := range c.ports {
		if port.Read(func(s tickle.Segment) { c.table.Saw(s, now) }) != nil {
			c.closePorts()
			return
		}
	}
}

func (c *connections) openPorts(ctx context.Context, o core.Protection) {
	ctx, cancel := context.WithTimeout(ctx, devicesTimeout)
	defer cancel()
	info, err := c.node.Libvirt.Inspect(ctx, c.domain)
	if err != nil || !info.Lives() {
		return
	}
	ports := map[string]*tickle.Port{}
	for _, nic := range info.NICs {
		if port := c.ports[nic.MAC]; port != nil {
			ports[nic.MAC] = port
			delete(c.ports, nic.MAC)
		} else if port, err := tickle.Open(nic.Tap, hostnet.BridgeOf(nic.Tap)); err == nil {
			ports[nic.MAC] = port
		} else {
			c.log.Info("could not list the guest's connections; clients will be slow to notice a reboot", "err", err)
		}
	}
	c.closePorts()
	c.ports, c.generation = ports, o.Generation
}

func (c *connections) closePorts() {
	for _, port := range c.ports {
		port.Close()
	}
	c.ports = nil
}

// share sends the list when it has changed. A long one is sent less often.
func (c *connections) share(ctx context.Context, o core.Protection) {
	s, list := c.node.Cluster.State(), c.table.List(time.Now())
	with := []string{o.Backup}
	if o.OnLoss == core.OnLossRestart && !o.Disks { // any host may boot it
		with = s.Hosts()
	}
	with = slices.DeleteFunc(with, func(host string) bool { return host == "" || host == o.Primary })
	sorted := slices.SortedFunc(slices.Values(list), func(a, b apiv1.Connection) int { return cmp.Or(a.Peer.Compare(b.Peer), a.Guest.Compare(b.Guest)) })
	same := slices.Equal(sorted, c.shared) && slices.Equal(with, c.sharedWith)
	if age := time.Since(c.sharedAt); same && age < shareAgain || age < time.Duration(len(list))*time.Millisecond {
		return
	}
	c.shared, c.sharedWith, c.sharedAt = sorted, with, time.Now()
	c.node.PutConnections(o.UUID, list)
	ctx, cancel := context.WithTimeout(ctx, connectionsEvery)
	defer cancel()
	hosts.Ask(with, func(host string) (struct{}, error) {
		return struct{}{}, c.node.Host(s.Nodes[host]).NoteConnections(ctx, c.domain, list)
	})
}
