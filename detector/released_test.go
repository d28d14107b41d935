package detector

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/hamgr/hamgr/detector/judge"
	"github.com/hamgr/hamgr/detector/lease"
	"github.com/hamgr/hamgr/test/check"
)

// TestReleasedOnSecondPath uses a sender that has no cluster state, and whose first path leads nowhere.
func TestReleasedOnSecondPath(t *testing.T) {
	manager := start(t, "a", "127.0.0.1:0")
	var released atomic.Value
	released.Store([]string{"uuid-1"})
	d, err := New(Config{
		Self: "b", Listen: "127.0.0.1:0", Second: "127.0.0.1:0", Cluster: "test",
		LastSeconds: map[string]string{"a": manager.second.LocalAddr().String()},
		Released:    func() []string { return released.Load().([]string) },
	})
	check.Must(t, err)
	d.SetPeers(map[string]Peer{"a": {Addr: d.listen.LocalAddr().String()}})
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- d.Run(ctx) }()
	t.Cleanup(func() { check.Must(t, check.Receive(t, done, "the detector ends")) })
	defer cancel()

	check.Until(t, "the release is heard", func() bool { return manager.Released("b", "uuid-1") })
	if manager.Released("b", "uuid-2") || manager.Released("c", "uuid-1") {
		t.Error("got a release of another guest or host, want only that of uuid-1 on b")
	}
	released.Store([]string(nil))
	d.SetPeers(map[string]Peer{"a": {Addr: manager.addr}})
	check.Until(t, "the release is withdrawn", func() bool { return !manager.Released("b", "uuid-1") })
}

func TestReleasedListFitsHeartbeat(t *testing.T) {
	for _, suspects := range []int{0, 40} {
		for _, guests := range []int{1, 254, 1000} {
			p := packet{Heartbeat: judge.Heartbeat{Sender: "a"}}
			for i := range suspects {
				p.Suspects = append(p.Suspects, fmt.Sprint(strings.Repeat("x", 50), i))
			}
			var uuids []string
			for i := range guests {
				uuids = append(uuids, fmt.Sprint(i))
			}
			b := appendReleased(appendEcho(p.marshal(1), lease.Echo{}), uuids)
			got, err := unmarshal(b, 1)
			if err != nil || len(b)+sealLength > maxPacket || !got.released.all && len(got.released.hashes) != guests {
				t.Errorf("%d suspects, %d guests: got %d bytes, %+v, %v, want all guests in one packet",
					suspects, guests, len(b), got.released, err)
			}
		}
	}
}
