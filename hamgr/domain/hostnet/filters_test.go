package hostnet

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/test/bridge"
	"github.com/hamgr/hamgr/test/check"
)

// TestFilters checks that the test packets reveal what a firewall drops on a bridge, that the result has advice, and
// that no test port is left behind.
func TestFilters(t *testing.T) {
	host := bridge.NewHost(t)
	must := host.Must
	host.Bridge("br0")
	before, err := bridge.Traces()
	must(err)
	try := func(what, want string) {
		t.Helper()
		got, err := Filters(t.Context(), "br0")
		if err != nil || !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%s: got %q (%v), want %q", what, got, err, want)
		}
	}

	try("no firewall", "")
	for _, c := range []struct {
		what    string
		family  string
		setting string // the sysctl that applies the rules to bridged packets
		want    string
	}{
		{"as with Docker", "ip", "bridge-nf-call-iptables", "drops IPv4 packets"},
		{"IPv6", "ip6", "bridge-nf-call-ip6tables", "drops IPv6 packets"},
		{"rules for bridges", "bridge", "", "a bridge filter"},
	} {
		forward(t, c.family, "drop")
		if c.setting != "" {
			path := "/proc/sys/net/bridge/" + c.setting
			if _, err := os.Stat(path); err != nil {
				t.Skip("this kernel has no br_netfilter:", err)
			}
			must(os.WriteFile(path, []byte("1"), 0))
			try(c.what, c.want)
			must(os.WriteFile(path, []byte("0"), 0)) // Follow the advice.
			try(c.what+", after the advice", "")
			must(os.WriteFile(path, []byte("1"), 0))
		} else {
			try(c.what, c.want)
		}
		forward(t, c.family, "accept")
		try(c.what+", accepted", "")
	}

	if after, err := bridge.Traces(); err != nil || after != before {
		t.Errorf("got the network state %s (%v) after the test, want %s", after, err, before)
	}
}

// endsEarly repeats a test of br0 until one has not needed its timeout, which a busy machine can delay.
func endsEarly(ctx context.Context, t *testing.T, what string, wantDropped int, wantErr error) {
	t.Helper()
	check.Until(t, what+" ends the test early", func() bool {
		began := time.Now()
		dropped, err := testBridge(ctx, "br0")
		return time.Since(began) < testTimeout && len(dropped) == wantDropped && errors.Is(err, wantErr)
	})
}

func TestBridgeTestEndsOnceItsResultIsKnown(t *testing.T) {
	bridge.NewHost(t).Bridge("br0")
	endsEarly(t.Context(), t, "the arrival of all packets", 0, nil)

	ended, cancel := context.WithCancel(t.Context())
	cancel()
	endsEarly(ended, t, "a cancellation", len(testPackets), context.Canceled)

	const rules = "table bridge t { chain t { type filter hook forward priority 0; ether type arp drop; }; }"
	check.Must(t, exec.Command("nft", rules).Run())
	endsEarly(t.Context(), t, "the arrival of the markers", 1, nil)
}

func TestLostTestPortIsNoFirewall(t *testing.T) {
	host := bridge.NewHost(t)
	host.Bridge("br0")
	forward(t, "bridge", "drop")
	links, err := netlink.NewHandleAt(host.Space)
	host.Must(err)
	defer links.Close()
	removeReceiver := func() {
		entries, _ := links.NeighList(0, unix.AF_BRIDGE) // The next call tries again.
		for _, e := range entries {
			if e.State == netlink.NUD_NOARP {
				_ = links.LinkDel(&netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: e.LinkIndex}})
			}
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	var remover sync.WaitGroup
	defer remover.Wait()
	defer cancel()
	remover.Go(func() {
		for wait.Sleep(ctx, roundInterval) == nil {
			removeReceiver()
		}
	})
	check.Until(t, "the test fails", func() bool {
		_, err := testBridge(ctx, "br0")
		return err != nil
	})
}
