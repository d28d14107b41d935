package programs

import (
	"context"
	"fmt"
	"net"
	"strconv"
	"sync"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/wait"
)

// meeting is with the other side, for one generation. Guarded by Functions.mu.
type meeting struct {
	generation uint64
	peer       string // the fingerprint of the other side's certificate
	address    string // where the other side listens; empty: it is not known yet, or that side is the master
	busy       bool
}

// in is the meeting of a generation, if it is that one.
func (m meeting) in(generation uint64) meeting {
	if m.generation != generation {
		return meeting{}
	}
	return m
}

// meetTimeout is for one attempt. The other host may hear of the generation a moment later.
const meetTimeout = 2 * time.Second

// meet asks the backup's host where the other side listens. The caller holds mu.
func (f *Functions) meet(ctx context.Context, s core.State, name string, x *one, generation uint64, work *sync.WaitGroup) {
	if x.pair.busy {
		return
	}
	x.pair = meeting{busy: true}
	host, own := s.Nodes[s.Protections[name].Backup], x.last.Certificate
	work.Go(func() {
		ctx, cancel := context.WithTimeout(ctx, meetTimeout)
		defer cancel()
		q := apiv1.FunctionMeeting{Generation: generation, Certificate: own}
		peer, err := f.node.Host(host).MeetFunction(ctx, name, q)
		f.mu.Lock()
		defer f.mu.Unlock()
		x.pair = meeting{}
		if err == nil {
			address := net.JoinHostPort(host.Addr, strconv.Itoa(int(peer.Port)))
			x.pair = meeting{generation: generation, peer: peer.Certificate, address: address}
		} else {
			f.node.Log.Info("the peer of a network function is not ready", "function", name, "host", host.Name, "err", err)
		}
		f.pulse()
	})
}

// MeetFunction has the program here take the log of a master with that certificate, and says where, and by which certificate it is known itself. It
// returns when the program is ready for it.
func (f *Functions) MeetFunction(ctx context.Context, name string, q apiv1.FunctionMeeting) (
	apiv1.FunctionMeeting, error,
) {
	generation, peer := q.Generation, q.Certificate
	f.mu.Lock()
	x := f.one(name)
	if generation >= x.pair.generation {
		x.pair = meeting{generation: generation, peer: peer}
	}
	f.mu.Unlock()
	f.pulse()
	for {
		here := f.here(name)
		switch {
		case here != nil && here.Generation == generation && here.Peer == peer:
			return apiv1.FunctionMeeting{Generation: generation, Certificate: here.Certificate, Port: here.Port}, nil
		case here != nil && here.Generation > generation:
			return q, fmt.Errorf("%s is at generation %d here, which is newer than %d", name, here.Generation, generation)
		}
		if wait.Sleep(ctx, soon/4) != nil {
			return q, fmt.Errorf("the program of %s on %s has not received generation %d yet", name, f.node.Name, generation)
		}
	}
}
