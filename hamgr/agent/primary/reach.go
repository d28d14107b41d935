package primary

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain"
	"github.com/hamgr/hamgr/hamgr/domain/hostnet"
	"github.com/hamgr/hamgr/internal/wait"
)

const (
	// reachEvery is the time between two looks at the guest's way to the network.
	reachEvery = 5 * time.Second
	// hearEvery is the time between two questions to the other hosts, while nobody has sent the guest anything.
	hearEvery = 30 * time.Second
	// hearTimeout bounds their answers.
	hearTimeout = 20 * time.Second
)

// watchReach looks whether anybody can reach the guest at all, for as long as it runs here. Nothing is repaired: somebody may want it so. What is so
// for a moment only, as when a host's network is restarted, is no news. It begins late, as a restored guest is first given what was sent to it before.
func (n *network) watchReach(ctx context.Context) {
	var w reachWatch
	defer w.close()
	for last := ""; wait.Sleep(ctx, reachEvery) == nil; {
		o := n.Order()
		if o == nil || !runsOn(n.node.Name, *o) {
			w.close()
			n.reach.set("")
			continue
		}
		now, err := n.look(ctx, &w, o.Generation)
		switch {
		case err != nil:
			n.log.Debug("could not check whether the guest is reachable", "err", err)
		case now == last:
			n.reach.set(now)
		}
		last = now
	}
}

// reachWatch is what watchReach knows of a guest.
type reachWatch struct {
	hostnet.Reach           // without a guest: nothing is known
	generation    uint64    // for which libvirt has named its interfaces
	heard         bool      // somebody has received something of the guest's network, or sent the guest something
	unheard       string    // why not
	asked         time.Time // the other hosts
}

func (w *reachWatch) close() {
	w.Close()
	*w = reachWatch{}
}

func (n *network) look(ctx context.Context, w *reachWatch, generation uint64) (string, error) {
	if w.Guest == "" || w.generation != generation {
		ask, cancel := context.WithTimeout(ctx, devicesTimeout)
		defer cancel()
		info, err := n.node.Libvirt.Inspect(ask, n.domain)
		if err != nil {
			return "", err
		}
		if w.Guest == "" || !slices.Equal(w.NICs, info.NICs) {
			w.close()
			w.Reach, w.asked = hostnet.Reach{Guest: n.domain, NICs: info.NICs}, time.Now()
		}
		w.generation = generation
	}
	now, err := w.Look(ctx, domain.SwitchedOff(n.domain))
	switch {
	case err != nil || now != "":
		return now, err
	case w.Proven():
		w.heard, w.unheard = true, ""
	case !w.heard && time.Since(w.asked) >= hearEvery:
		w.heard, w.unheard = n.askOthers(ctx, w.NICs)
		w.asked = time.Now()
	}
	return w.unheard, nil
}

// askOthers has the guest's bridges call, and asks the other hosts whether they hear them. These are neighbours that are known to be there. unheard is
// why none does. Who has no such bridge, or does not answer, does not count.
func (n *network) askOthers(ctx context.Context, nics []domain.NIC) (heard bool, unheard string) {
	ctx, cancel := context.WithTimeout(ctx, hearTimeout)
	defer cancel()
	bridges, err := hostnet.Call(nics)
	if err != nil || len(bridges) == 0 {
		return false, ""
	}
	q := apiv1.BridgeCheck{Host: n.node.Name, Bridges: bridges, Hear: true}
	var wg sync.WaitGroup
	var mu sync.Mutex // guards heard and deaf
	var deaf []string
	for name, other := range n.node.Cluster.State().Nodes {
		if name == q.Host || other.Witness {
			continue
		}
		wg.Go(func() {
			why, err := n.node.Host(other).CompareBridges(ctx, q)
			mu.Lock()
			defer mu.Unlock()
			if err == nil && len(why) == 0 {
				heard = true
			} else if err == nil {
				deaf = append(deaf, name)
			}
		})
	}
	wg.Wait()
	if heard || len(deaf) == 0 {
		return heard, ""
	}
	return false, hostnet.Unheard(bridges, deaf)
}

// unreachable is why nobody can reach the guest; empty: as far as this host knows, it can be reached.
func (n *network) unreachable() string {
	if why := n.reach.get(); why != "" {
		return "on " + n.node.Name + ", " + why
	}
	return ""
}
