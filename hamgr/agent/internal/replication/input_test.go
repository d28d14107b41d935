package replication

import (
	"encoding/binary"
	"errors"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/test/bridge"
	"github.com/hamgr/hamgr/test/check"
)

// TestNothingComesBeforeTheGuestRuns: QEMU throws away what it takes from a tap before the guest runs. So nothing may be
// there from the stop until QEMU has let the guest run, which is later than when it was told to; also where nothing is copied.
func TestNothingComesBeforeTheGuestRuns(t *testing.T) {
	host := bridge.NewHost(t)
	host.Up("lo")
	tap := host.Tap("g0", "")
	send := packetsTo(t, "g0")
	for what, o := range map[string]core.Protection{
		"without copies":             {Order: core.Order{Domain: "g1"}, Owner: core.Owner{Primary: "h1", Backup: "h2"}},
		"copies could not be set up": {Order: core.Order{Domain: "g1", Input: true}, Owner: core.Owner{Primary: "h1", Backup: "h2"}},
	} {
		f := newFixture(t, core.Buffer)
		f.link.policy, f.link.info.NICs = o, []virt.NIC{{Tap: "g0"}}
		if err := f.Ready(o); err != nil {
			t.Fatal(err)
		}
		e := &protocol.Epoch{Order: o}
		for range 3 {
			f.Stopping(e)
			send()
			runs := make(chan struct{})
			f.source.runs = runs
			f.checkpoints.expectResumption(func() {})
			f.Resumed(e)
			if err := f.Committed(e); err != nil {
				t.Fatal(err)
			}
			if got := waiting(tap); got != 0 {
				t.Errorf("%s: %d packets came while the guest stood still", what, got)
			}
			close(runs)
			if guest := check.Receive(t, f.checkpoints.running, "the guest's next request"); guest.err != nil {
				t.Fatal(guest.err)
			}
			if got := waiting(tap); got != 1 {
				t.Errorf("%s: the guest runs, and got %d packets of one", what, got)
			}
		}
		f.Over(false)
	}
}

// anyType is an EtherType for experiments (IEEE 802).
const anyType = 0x88b6

// packetsTo returns what sends one packet to a tap's guest.
func packetsTo(t *testing.T, tap string) func() {
	l, err := netlink.LinkByName(tap)
	if err == nil {
		err = errors.Join(os.WriteFile("/proc/sys/net/ipv6/conf/"+tap+"/disable_ipv6", []byte("1"), 0), netlink.LinkSetUp(l))
	}
	if err != nil {
		t.Fatal(err)
	}
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { unix.Close(fd) })
	frame := make([]byte, 60)
	binary.BigEndian.PutUint16(frame[12:], anyType)
	return func() {
		err := unix.Sendto(fd, frame, 0, &unix.SockaddrLinklayer{Ifindex: l.Attrs().Index})
		if err != nil && err != unix.ENOBUFS { // a packet that is held counts as dropped here
			t.Fatal(err)
		}
	}
}

// waiting reads the packets that are in a tap's queue, as QEMU does.
func waiting(tap int) (packets int) {
	for buf := make([]byte, 2048); ; packets++ {
		if _, err := unix.Read(tap, buf); err != nil {
			return packets
		}
	}
}

// TestInputLoss: a blocked tunnel is a problem until ten seconds have gone well; a packet
// now and then is none.
func TestInputLoss(t *testing.T) {
	now := time.Unix(1, 0)
	var l inputLoss
	see := func(after time.Duration, sent, lost uint64, problem string) {
		t.Helper()
		now = now.Add(after)
		l.observe(now, sent, lost)
		if (l.problem == "") != (problem == "") || !strings.HasSuffix(l.problem, problem) {
			t.Errorf("%q, want %q", l.problem, problem)
		}
	}
	see(0, 0, 0, "")
	see(time.Second, 1000, 9, "")
	see(time.Second/2, 1100, 109, "") // too early to say
	see(time.Second/2, 2000, 1009, "1000 of 1000 lost in 1s")
	for range calmWindows - 1 {
		see(time.Second, 2000, 1009, "1000 of 1000 lost in 1s")
	}
	see(time.Second, 2000, 1009, "") // nothing sent, nothing lost
	see(time.Second, 3000, 1019, "10 of 1000 lost in 1s")
	see(time.Second, 4000, 1010, "10 of 1000 lost in 1s") // some were only late
	l.stop(errors.New("no VXLAN"))
	see(time.Minute, 5000, 1010, "no VXLAN")
}

// TestLateCopiesEnd: by themselves, or when they are stopped, and once.
func TestLateCopiesEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ends atomic.Int32
		end, begin := func() { ends.Add(1) }, time.Now()
		i := &inputCopies{late: copyUntilStopped(end)}
		time.Sleep(LateLimit - time.Millisecond)
		if synctest.Wait(); ends.Load() != 0 {
			t.Errorf("ended before %v", time.Since(begin))
		}
		time.Sleep(time.Millisecond)
		if synctest.Wait(); ends.Load() != 1 {
			t.Errorf("ended %d times after %v", ends.Load(), time.Since(begin))
		}
		i.stopLate()
		i.late = copyUntilStopped(end)
		i.stopLate()
		i.stopLate()
		time.Sleep(2 * LateLimit)
		if synctest.Wait(); ends.Load() != 2 || i.late != nil {
			t.Errorf("ended %d times", ends.Load())
		}
	})
}

// TestMayOutlive: a tap is of no use without its QEMU where libvirt does something to it then.
func TestMayOutlive(t *testing.T) {
	plain := virt.NIC{Tap: "vnet0"}
	for _, tc := range []struct {
		nics []virt.NIC
		want bool
	}{
		{nil, true}, {[]virt.NIC{plain, plain}, true},
		{[]virt.NIC{plain, {Tap: "vnet1", Filtered: true}}, false}, {[]virt.NIC{{Tap: "vnet1", OpenVSwitch: true}}, false},
	} {
		if err := checkTapsOutliveQEMU(tc.nics); (err == nil) != tc.want {
			t.Errorf("%+v: %v", tc.nics, err)
		}
	}
}

// Copies are dropped soon after their replies have left, never earlier, and at most once between two checkpoints.
func TestInputExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var x inputExpiry
		for epoch, step := range []struct {
			runs time.Duration // milliseconds from the commit to the next pause
			want []uint64
		}{{200, nil}, {200, []uint64{1}}, {15, nil}, {15, nil}, {200, []uint64{2}}, {200, []uint64{5}}, {5, nil}, {5, nil}} {
			var got []uint64
			check.Must(t, x.committed([]uint64{uint64(epoch)}, func(taken []uint64) error {
				got = append(got, taken...)
				return nil
			}))
			<-time.After(step.runs * time.Millisecond)
			x.stopping()
			if !slices.Equal(got, step.want) {
				t.Errorf("epoch %d: got %v dropped, want %v", epoch, got, step.want)
			}
		}
	})
}
