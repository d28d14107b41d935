package cluster

import (
	"time"

	"github.com/hashicorp/raft"
)

// newPeers wraps a transport. Its goroutine stops when closed is closed.
func newPeers(t *raft.NetworkTransport, log *watchedLog, floor position, closed <-chan struct{}) *peers {
	p := &peers{NetworkTransport: t, log: log, incoming: make(chan raft.RPC)}
	p.floor.Store(&floor)
	go p.relay(closed)
	return p
}

// Consumer implements raft.Transport.
func (p *peers) Consumer() <-chan raft.RPC { return p.incoming }

func (p *peers) relay(closed <-chan struct{}) {
	for {
		var rpc raft.RPC
		select {
		case rpc = <-p.NetworkTransport.Consumer():
		case <-closed:
			return
		}
		if p.abstain(rpc) || p.refuseBelowFloor(rpc) {
			continue
		}
		switch q := rpc.Command.(type) {
		case *raft.RequestPreVoteRequest:
			p.presentAsVoter(&q.RPCHeader)
		case *raft.RequestVoteRequest:
			p.presentAsVoter(&q.RPCHeader)
		}
		p.deliver(rpc, closed)
	}
}

// deliver passes a request to Raft's main loop, unless that turns out to be waiting for a stalled disk. Otherwise each
// of the leader's attempts would keep a connection open until the disk returns.
func (p *peers) deliver(rpc raft.RPC, closed <-chan struct{}) {
	for {
		select {
		case p.incoming <- rpc:
			return
		case <-closed:
			return
		case <-time.After(stallTick):
		}
		if p.abstain(rpc) {
			return
		}
	}
}
