package cluster

import (
	"testing"

	"github.com/hashicorp/raft"

	"github.com/hamgr/hamgr/test/check"
)

func TestRequestWaitsForAReturningManager(t *testing.T) {
	l := newLab(t, nil)
	l.start("h1", "h2", "h3")
	l.register("h1", "h2", "h3")
	name, leader := l.leader()
	away, follower := othersThan(name)[0], l.hosts[othersThan(name)[1]]
	id, addr, term := raft.ServerID(away), raft.ServerAddress(address(away)), leader.raft.CurrentTerm()
	request := &raft.AppendEntriesRequest{Term: term, PrevLogEntry: 1, PrevLogTerm: 1}
	request.RPCHeader = raft.RPCHeader{
		ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(name), Addr: []byte(address(name)),
	}

	resends := leader.transport.shouldResend
	never := map[string]bool{
		"a heartbeat":      resends(id, addr, &raft.AppendEntriesRequest{Term: term}),
		"an earlier term":  resends(id, addr, &raft.AppendEntriesRequest{Term: term - 1, PrevLogEntry: 1}),
		"a removed node":   resends("h9", addr, request),
		"an old address":   resends(id, raft.ServerAddress(address("h9")), request),
		"a deposed leader": follower.transport.shouldResend(id, addr, request),
	}
	check.Must(t, leader.transferLeadership(func() raft.Future {
		never["a leadership transfer"] = resends(id, addr, request)
		return leader.raft.Barrier(0)
	}))
	for what, got := range never {
		if got {
			t.Errorf("%s: got a repeated request, want none", what)
		}
	}

	l.stop(away)
	result := make(chan error, 1)
	go func() { result <- leader.transport.AppendEntries(id, addr, request, new(raft.AppendEntriesResponse)) }()
	l.protect("g1", "h1", "h2")
	l.start(away)
	wantError(t, "the request", check.Receive(t, result, "the response"), nil)
}

func TestFirstEntryIsNoHeartbeat(t *testing.T) {
	first := &raft.AppendEntriesRequest{Entries: []*raft.Log{{Index: 1}}}
	if isHeartbeat(first) {
		t.Error("got a heartbeat, want a request with entries")
	}
	if new(peers).shouldResend("h2", "", first) {
		t.Error("got a repeated request before Raft has started, want none")
	}
}
