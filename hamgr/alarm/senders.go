package alarm

import (
	"context"
	"slices"
	"sync"

	"github.com/hamgr/hamgr/hamgr/config"
)

// SetReceivers replaces the receivers. Alarms that are raised after it has returned go to the new ones.
func (a *Alarms) SetReceivers(list []config.Receiver) { a.receivers.Store(&list) }

// senderGroup runs one sender for each configured receiver, and follows changes to the configuration. Only one
// goroutine may use it.
type senderGroup struct {
	alarms     *Alarms
	configured *[]config.Receiver // the list from which senders was made
	senders    []*sender
	stops      map[*sender]func() // for each running sender; returns when the sender has exited
}

// newSenderGroup returns the senders of the current receivers. They are not running yet.
func (a *Alarms) newSenderGroup() *senderGroup {
	list := a.receivers.Load()
	return &senderGroup{alarms: a, configured: list, senders: a.sendersOf(*list), stops: map[*sender]func(){}}
}

// start starts the senders that are not running yet.
func (g *senderGroup) start(ctx context.Context) {
	for _, s := range g.senders {
		if g.stops[s] == nil {
			ctx, cancel := context.WithCancel(ctx)
			var wg sync.WaitGroup
			wg.Go(func() { s.run(ctx) })
			g.stops[s] = func() { cancel(); wg.Wait() }
		}
	}
}

func (g *senderGroup) stop() {
	for _, stop := range g.stops {
		stop()
	}
}

// update replaces the senders if the receivers have changed, and reports whether they have. The caller must then call
// start. No alarm is lost:
//
//   - An unchanged receiver keeps its sender.
//   - A receiver with new credentials keeps its queue.
//   - A new receiver gets the active alarms, and whatever was still queued for the removed receivers.
func (g *senderGroup) update(active func() []Notice, delivered func()) bool {
	list := g.alarms.receivers.Load()
	if list == g.configured {
		return false
	}
	wanted := g.alarms.sendersOf(*list)
	queued := map[string][]Notice{} // by the key of each stopped sender
	var orphans []Notice
	for _, old := range g.senders {
		i := slices.IndexFunc(wanted, func(s *sender) bool { return s.key() == old.key() })
		if i >= 0 && wanted[i].destination == old.destination {
			wanted[i] = old
			continue
		}
		g.stops[old]()
		delete(g.stops, old)
		old.outcome(nil) // Its failures no longer matter.
		waiting := old.queue.waiting()
		if i >= 0 {
			queued[old.key()] = waiting
		} else if len(waiting) > len(orphans) { // All queues get the same notices, so the longest contains the others.
			orphans = waiting
		}
	}

	for _, s := range wanted {
		if g.stops[s] != nil {
			continue
		}
		s.lasting, s.delivered = active, delivered
		notices, known := queued[s.key()]
		if !known {
			notices = slices.DeleteFunc(active(), func(n Notice) bool { return slices.ContainsFunc(orphans, n.same) })
			notices = append(notices, orphans...)
		}
		for _, n := range notices {
			s.add(n)
		}
	}

	g.configured, g.senders = list, wanted
	return true
}

// senders creates a sender with an empty queue for each current receiver.
func (a *Alarms) senders() []*sender { return a.sendersOf(*a.receivers.Load()) }

func (a *Alarms) sendersOf(receivers []config.Receiver) (out []*sender) {
	for _, r := range receivers {
		for _, one := range perRecipient(r) {
			s := newSender(destination{
				Receiver: one, Cluster: a.config.Cluster, Node: a.config.Node, allRecipients: r.To,
			}, a.log)
			s.outcome = func(err error) { a.failures.Store(s.key(), describe(err)) }
			a.tune(s)
			out = append(out, s)
		}
	}
	return out
}
