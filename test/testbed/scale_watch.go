package testbed

import (
	"context"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// firewallWatch samples the firewalls once a second.
type firewallWatch struct {
	moments []FirewallMoment
	wrong   int           // the packets that fw1 has dropped while it ran
	drains  chan struct{} // closed when new flows go to fw2
	stop    context.CancelFunc
	ended   chan struct{}
}

func (w *firewallWatch) end() { w.stop(); <-w.ended }

func (b *Bed) watchFirewalls(ctx context.Context) *firewallWatch {
	w := &firewallWatch{drains: make(chan struct{}), ended: make(chan struct{})}
	ctx, w.stop = context.WithCancel(ctx)
	go func() {
		defer close(w.ended)
		var last apiv1.ScaleGroup
		for drains := false; ctx.Err() == nil; time.Sleep(time.Second) {
			var g apiv1.ScaleGroup
			if b.json(ctx, &g, control, "scale", "status", FirewallGroup, "-o", "json") == nil {
				w.moments = append(w.moments, momentOf(g))
				last = g
			}
			if len(last.Members) == 0 {
				continue
			}
			old := last.Members[0]
			if old.Draining && !drains {
				drains = true
				close(w.drains)
			}
			brief, cancel := context.WithTimeout(ctx, 5*time.Second) // The firewall may be off.
			if n, err := b.Stateless(brief, old.Node, Firewall); err == nil {
				w.wrong = n
			}
			cancel()
		}
	}()
	return w
}

func momentOf(g apiv1.ScaleGroup) FirewallMoment {
	m := FirewallMoment{At: time.Now(), Flows: map[string]int{}}
	for _, x := range g.Members {
		if x.Stats != nil {
			m.Flows[x.Domain] = x.Stats.Flows
		}
	}
	return m
}
