package primary

import (
	"context"
	"encoding/binary"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/bridge"
	"github.com/hamgr/hamgr/test/check"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// TestNothingComesBeforeTheGuestRuns: QEMU throws away what it takes from a tap before the guest runs. So nothing may be
// there from the stop until QEMU has let the guest run, which is later than when it was told to; also where nothing is copied.
func TestNothingComesBeforeTheGuestRuns(t *testing.T) {
	tap := bridge.NewHost(t).Tap("g0", "")
	send := packetsTo(t, "g0")
	for what, o := range map[string]core.Protection{
		"without copies":             {Order: core.Order{Domain: "g1"}, Owner: core.Owner{Primary: "h1", Backup: "h2"}},
		"copies could not be set up": {Order: core.Order{Domain: "g1", Input: true}, Owner: core.Owner{Primary: "h1", Backup: "h2"}},
	} {
		j := newJob(t, &fakeCluster{}, o)
		s := j.stream
		j.network.taps = []string{"g0"}
		if err := j.input.Ready(o); err != nil {
			t.Fatal(err)
		}
		e := &protocol.Epoch{Order: o}
		for range 3 {
			j.input.Stopping(e)
			send()
			runs := make(chan struct{})
			s.colo = resumes{runs: runs}
			s.awaitRequest()
			j.input.Resumed(e)
			if err := j.input.Committed(e); err != nil {
				t.Fatal(err)
			}
			if got := waiting(tap); got != 0 {
				t.Errorf("%s: %d packets came while the guest stood still", what, got)
			}
			close(runs)
			if guest := check.Receive(t, s.request, "the guest's next request"); guest.err != nil {
				t.Fatal(guest.err)
			}
			if got := waiting(tap); got != 1 {
				t.Errorf("%s: the guest runs, and got %d packets of one", what, got)
			}
		}
		j.input.Over(false)
		s.end(nil)
		s.watches.Wait()
	}
}

// resumes is a QEMU that lets its guest run later.
type resumes struct {
	checkpoints
	runs chan struct{}
}

func (q resumes) WaitRequest(ctx context.Context) error {
	select {
	case <-q.runs:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// TestShortcomings: the cluster hears once of what is not well with the network of a protected guest, and once that it is over.
func TestShortcomings(t *testing.T) {
	c := &fakeCluster{}
	o := core.Protection{Order: core.Order{Domain: "g1"}, Owner: core.Owner{Primary: "h1", Generation: 3, Phase: core.Protected}}
	j := newJob(t, c, o)
	for _, s := range []struct {
		reach, loss string
		want        []core.Kind // in all
	}{
		{"", "", nil},
		{"nobody can reach it", "", []core.Kind{core.Degraded}},
		{"nobody can reach it", "3 of 70 lost", []core.Kind{core.Degraded, core.Degraded}},
		{"nobody can reach it", "4 of 71 lost", []core.Kind{core.Degraded, core.Degraded}},
		{"", "", []core.Kind{core.Degraded, core.Degraded, core.FullyProtected}},
	} {
		j.network.reach.set(s.reach)
		j.input.loss.problem = s.loss
		for range 2 {
			if err := j.degraded.Committed(&protocol.Epoch{Order: o}); err != nil {
				t.Fatal(err)
			}
			j.senders.Wait()
		}
		if !slices.Equal(c.proposed, s.want) {
			t.Errorf("%q, %q: told %v, want %v", s.reach, s.loss, c.proposed, s.want)
		}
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
		l.look(now, sent, lost)
		if (l.problem == "") != (problem == "") || !strings.HasSuffix(l.problem, problem) {
			t.Errorf("%q, want %q", l.problem, problem)
		}
	}
	see(0, 0, 0, "")
	see(time.Second, 1000, 9, "")
	see(time.Second/2, 1100, 109, "") // too early to say
	see(time.Second/2, 2000, 1009, "1000 of 1000 lost in 1s")
	for range lossCalm - 1 {
		see(time.Second, 2000, 1009, "1000 of 1000 lost in 1s")
	}
	see(time.Second, 2000, 1009, "") // nothing sent, nothing lost
	see(time.Second, 3000, 1019, "10 of 1000 lost in 1s")
	see(time.Second, 4000, 1010, "10 of 1000 lost in 1s") // some were only late
	l.stop(errors.New("no VXLAN"))
	see(time.Minute, 5000, 1010, "no VXLAN")
}
