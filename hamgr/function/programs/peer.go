package programs

import (
	"context"
	"net"
	"strconv"
	"sync"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// The master and the backup of a network function replicate over TLS with self-signed certificates. Before each
// generation, their hosts exchange the fingerprints and the backup's port. This file sends that request, and
// acceptpeer.go answers it.

// peerInfo identifies a function's instance on the other host, for one generation. Functions.mu guards it.
type peerInfo struct {
	generation  uint64
	certificate string // the fingerprint of its certificate
	address     string // where it listens; empty if unknown, or if it is the master
	busy        bool   // a request to its host is in progress
}

// meetTimeout limits one attempt. It leaves the other host time to learn of the new generation.
const meetTimeout = 2 * time.Second

// connectPeer starts exchanging certificates with the backup host, and learning where its program listens. The caller
// holds mu.
func (f *Functions) connectPeer(
	ctx context.Context, s core.State, name string, x *instance, generation uint64, work *sync.WaitGroup,
) {
	if x.peer.busy {
		return
	}
	x.peer = peerInfo{busy: true}
	host, own := s.Nodes[s.Protections[name].Backup], x.last.Certificate
	work.Go(func() {
		ctx, cancel := context.WithTimeout(ctx, meetTimeout)
		defer cancel()
		q := apiv1.FunctionMeeting{Generation: generation, Certificate: own}
		peer, err := f.node.Host(host).MeetFunction(ctx, name, q)
		f.mu.Lock()
		defer f.mu.Unlock()
		x.peer = peerInfo{}
		if err == nil {
			address := net.JoinHostPort(host.Addr, strconv.Itoa(int(peer.Port)))
			x.peer = peerInfo{generation: generation, certificate: peer.Certificate, address: address}
		} else {
			f.node.Log.Info("the peer of a network function is not ready",
				"function", name, "host", host.Name, "err", err)
		}
		f.wake()
	})
}
