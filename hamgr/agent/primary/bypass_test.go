package primary

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/bridge"
	"github.com/hamgr/hamgr/test/check"
)

func TestBypassIsClosedBeforeTheManagersHearOfIt(t *testing.T) {
	host := bridge.NewHost(t)
	host.Bridge("br0")
	tap, mac := host.Tap("g0", "br0"), net.HardwareAddr{2, 0, 0, 0, 0, 1}
	o := core.Protection{
		Order: core.Order{Domain: "g1", Mode: core.Buffer, Unbuffered: []string{"udp:1000"}},
		Owner: core.Owner{Primary: "h1", Backup: "h2", Generation: 3, Phase: core.Protected},
	}
	j := newJob(t, &fakeCluster{}, o)
	j.node.Lease = func(core.State) time.Time { return time.Now().Add(time.Hour) }
	n := j.network
	defer n.Clear()
	wantHeld := func(when string, want bool) {
		t.Helper()
		before := n.Packets()
		_, err := unix.Write(tap, bridge.IPFrame(mac, mac, false, unix.IPPROTO_UDP, nil, 0, false))
		if held := n.Packets() > before; err != nil || held != want {
			t.Fatalf("%s: got held %v (%v), want %v", when, held, err, want)
		}
	}

	check.Must(t, n.Attach([]string{"g0"}))
	for _, when := range []string{"with the first buffer", "with a new buffer"} {
		n.Clear()
		check.Must(t, n.Buffer())
		check.Must(t, n.Hold())
		check.Must(t, n.Exempt(o.Unbuffered))
		wantHeld(when, false)
	}
	if !j.ExtendLease() || n.Exempt([]string{"unknown"}) == nil {
		t.Error("the lease is not renewed frequently, or an invalid list was accepted")
	}
	check.Must(t, n.Exempt(nil))
	wantHeld("during a move", true)
	check.Must(t, n.Exempt(o.Unbuffered))

	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for _, bypass := range []core.Bypass{{Revoked: true, Closing: 9}, {}} {
		o.Bypass = bypass
		j.Update(core.State{}, o)
		told := false
		n.confirmClosedBypass(ctx, func(core.Command) protocol.Answer {
			wantHeld("at the confirmation", true)
			told = true
			return nil
		})
		if told != bypass.Revoked {
			t.Errorf("%+v: got a confirmation: %v", bypass, told)
		}
	}
	j.ExtendLease()
	wantHeld("after the option was set again", false)
	j.reporter.fenceIfPromised(core.Command{Kind: core.FailOver, Generation: 3, CannotEmit: true})
	wantHeld("after a promise of silence", true)
}

func TestChangedOptionDoesNotHideAnApprovedMove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j, _, o := requestMove(t, core.Buffer, 0)
		simulate(time.Minute)
		o.Unbuffered = []string{"bfd"}
		j.Update(core.State{}, o)
		if now := j.Order(); !now.Moving || !now.MayBypass() {
			t.Errorf("got %+v, want the move and the new option", now)
		}
	})
}
