package hook

import (
	"errors"
	"slices"
	"testing"

	"github.com/cilium/ebpf"
	"github.com/vishvananda/netlink"

	"github.com/hamgr/hamgr/bufferqdisc/internal/bpf"
	"github.com/hamgr/hamgr/internal/rtnl"
	"github.com/hamgr/hamgr/test/bridge"
)

// newTap returns a tap in a namespace that ends with the test.
func newTap(t *testing.T) *Tap {
	t.Helper()
	bridge.NewHost(t).Tap("tap", "")
	h, err := rtnl.Open()
	must(t, err)
	t.Cleanup(h.Close)
	tap, err := Lookup(h, "tap")
	must(t, err)
	return tap
}

func pass(t *testing.T) *ebpf.Program {
	t.Helper()
	p, err := bpf.Always(bpf.Continue)
	must(t, err)
	t.Cleanup(func() { p.Close() })
	return p
}

// egress lists the tap's egress filters, in the order in which they run.
func egress(t *testing.T, tap *Tap) (kinds []Kind) {
	t.Helper()
	all, err := tap.h.FilterList(tap.device(), netlink.HANDLE_MIN_EGRESS)
	must(t, err)
	for _, f := range all {
		kinds = append(kinds, kindOf(f))
	}
	return kinds
}

// TestOldInputFilter checks that the program that an older hamgr has left at the first priority is removed once the new
// one is attached, but that a current filter at that priority is kept.
func TestOldInputFilter(t *testing.T) {
	for _, steered := range []bool{false, true} {
		tap := newTap(t)
		must(t, tap.attach(func(ourQdisc bool) error {
			at := tap.place(Input)
			at.Priority = 1
			return tap.replace(Input, at, pass(t), ourQdisc)
		}))

		var want []Kind
		if steered {
			must(t, tap.AttachSteer(pass(t), pass(t)))
			want = []Kind{Steer}
		}

		must(t, tap.AttachInput(pass(t)))
		if got := egress(t, tap); !slices.Equal(got, append(want, Input)) {
			t.Errorf("steered %v: got %v, want %v and the input filter", steered, got, want)
		}
		must(t, tap.Detach(Input))
		if got := egress(t, tap); !slices.Equal(got, want) {
			t.Errorf("steered %v, without the input handler: %v", steered, got)
		}

		must(t, tap.Detach(Steer))
		if kind, err := tap.hookQdisc(); kind != "" || err != nil {
			t.Errorf("steered %v: a %s is left, %v", steered, kind, err)
		}
	}
}

// TestTheirsBesideSteer checks that a foreign filter is rejected in both directions, even if it is added later.
func TestTheirsBesideSteer(t *testing.T) {
	for _, parent := range []uint32{netlink.HANDLE_MIN_EGRESS, netlink.HANDLE_MIN_INGRESS} {
		tap := newTap(t)
		must(t, tap.AttachSteer(pass(t), pass(t)))
		if ours, err := tap.Has(Gate, Buffer, Input); ours || err != nil {
			t.Errorf("it counts as protected: %v, %v", ours, err)
		}
		at := tap.place(Buffer)
		at.Parent, at.Priority = parent, 5
		must(t, tap.replace("theirs", at, pass(t), false))
		err := tap.Inspect()
		if parent == netlink.HANDLE_MIN_EGRESS {
			err = tap.AttachInput(pass(t))
		}
		if !errors.Is(err, ErrInTheWay) {
			t.Errorf("parent %x: got %v, want ErrInTheWay", parent, err)
		}
		must(t, tap.Detach(Steer))
		if kind, err := tap.hookQdisc(); kind != "clsact" || err != nil {
			t.Errorf("their filter went with ours: %q, %v", kind, err)
		}
	}
}
