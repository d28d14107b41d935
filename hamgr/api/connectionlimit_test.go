package api

import (
	"crypto/tls"
	"net"
	"net/http"
	"testing"

	"github.com/hamgr/hamgr/hamgr/transport"
)

func TestConnectionsAreLimitedPerUser(t *testing.T) {
	limit := &connectionLimit{owners: map[net.Conn]string{}, counts: map[string]int{}}
	connect := func(peer string) (net.Conn, bool) {
		conn := net.Conn(transport.Conn{Conn: tls.Client(nil, nil), Peer: peer})
		return conn, limit.add(conn)
	}
	first, _ := connect("viewer/ann")
	for range maxUserConnections - 1 {
		connect("viewer/ann")
	}
	for peer, want := range map[string]bool{"viewer/ann": false, "viewer/bob": true, "h2": true} {
		if _, got := connect(peer); got != want {
			t.Errorf("%s: got accepted=%v, want %v", peer, got, want)
		}
	}
	limit.track(first, http.StateClosed)
	if _, ok := connect("viewer/ann"); !ok {
		t.Error("a closed connection still counts")
	}
}
