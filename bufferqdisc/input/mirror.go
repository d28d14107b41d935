package input

import (
	"errors"
	"fmt"
	"net/netip"
	"sync"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/hamgr/hamgr/bufferqdisc/internal/hook"
	"github.com/hamgr/hamgr/internal/rtnl"
)

// MirrorConfig names what to copy and where to.
type MirrorConfig struct {
	Name  string          // the guest, for messages
	Taps  []string        // its network devices on this host
	From  netip.Addr      // this host
	To    netip.Addr      // the backup
	Ports [][]uint16      // of the backup's Recorder, for each tap; nil: nothing is copied, and a Pause holds what comes all the same
	ESP   ESP             // without a secret, copies go in the clear
	PID   int             // of the guest's process, which has the taps open, see KeepTaps; 0: not known
	Ended <-chan struct{} // closed when that process has ended, and nobody reads the taps; nil: not known

	// LinkSpeed is that of the link to the backup host, in Mbit/s. It sets the budget of the copies, and defaults to
	// 10 Gbit/s.
	LinkSpeed uint64

	dial rtnl.Opener // by tests
}

// Mirror copies what goes to one guest, all of its NICs, to its backup. Its methods may be
// called from any goroutine.
//
//	ready --Count--> counting --Start--> copying --Close--> closed
type Mirror struct {
	mu      sync.Mutex // guards all
	kernel  *rtnl.Handle
	pid     int
	ended   <-chan struct{}
	out     *encryption   // nil: copies go in the clear
	budget  *budget       // nil if nothing is copied
	sources []*source     // none when it is closed
	timeout time.Duration // of the next Pause, see takeTimeout
	last    MirrorStats   // when it was closed
}

// MirrorStats counts packets since Start. A large (GSO) packet counts as one.
type MirrorStats struct {
	Copied uint64 `json:"copied_packets"` // handed to the tunnel
	Failed uint64 `json:"failed_packets"` // not copied, for want of memory or of the tunnel

	// OverBudget and FloodOverBudget count the packets that were not copied because the guest or the host had used up
	// its budget. The latter counts broadcasts, multicast and other frames that a bridge has flooded.
	OverBudget      uint64 `json:"over_budget_packets"`
	FloodOverBudget uint64 `json:"flood_over_budget_packets"`
}

// NewMirror makes the tunnels. Nothing is copied yet, and nothing is changed on the taps.
// After an error nothing is left behind.
func NewMirror(c MirrorConfig) (*Mirror, error) {
	m, err := newMirror(c)
	if err != nil {
		return nil, fmt.Errorf("input handler of %s: %w", c.Name, err)
	}
	return m, nil
}

func newMirror(c MirrorConfig) (_ *Mirror, err error) {
	if c.Ports != nil && len(c.Ports) != len(c.Taps) {
		return nil, fmt.Errorf("the guest has %d NICs here, and the backup listens for %d", len(c.Taps), len(c.Ports))
	}
	m := &Mirror{timeout: takeTimeout, pid: c.PID, ended: c.Ended}
	if m.kernel, err = open(c.dial); err != nil {
		return nil, err
	}
	to, ports := c.To.Unmap(), c.Ports
	if ports != nil {
		if m.budget, err = newBudget(copyRates(c.LinkSpeed)); err != nil {
			return nil, errors.Join(err, m.Close())
		}
	}
	if len(c.ESP.Secret) > 0 {
		if m.out, err = encrypt(m.kernel, netlink.XFRM_DIR_OUT, c.From.Unmap(), to, c.ESP, ports); err != nil {
			return nil, errors.Join(err, m.Close())
		}
		ports = m.out.ports
	}
	for i, name := range c.Taps {
		var own []uint16
		if ports != nil {
			own = ports[i]
		}
		s := &source{send: -1, tapFile: -1, buf: make([]byte, vnetSize+maxFrame)}
		m.sources = append(m.sources, s)
		if err := s.open(m.kernel, name, own, to, m.out != nil, m.budget); err != nil {
			return nil, errors.Join(err, m.Close())
		}
	}
	return m, nil
}

// Count begins to count what goes to the guest. Packets that are in the taps' queues already are not
// counted. Call UpdateCounters from time to time until Start, to find out how many they are: else
// Pause and Taken would take them for counted ones, and be ahead of the guest. After an error nothing
// is counted.
func (m *Mirror) Count() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.countLocked()
}

func (m *Mirror) countLocked() error {
	for _, s := range m.sources {
		if s.account != nil {
			continue
		}
		err := s.updateAccount(m.kernel)
		if err == nil {
			err = s.tap.AttachInput(s.programs.Copy)
		}
		if err != nil {
			return errors.Join(err, m.stopLocked())
		}
	}
	return nil
}

// UpdateCounters reads the kernel's counters, see Count.
func (m *Mirror) UpdateCounters() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.updateLocked()
}

func (m *Mirror) updateLocked() error {
	for _, s := range m.sources {
		if s.account == nil {
			continue
		}
		if err := s.updateAccount(m.kernel); err != nil {
			return err
		}
	}
	return nil
}

// Start begins to copy; it counts from now if it has not before. After an error nothing is
// copied.
func (m *Mirror) Start() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.countLocked(); err != nil {
		return err
	}
	for _, s := range m.sources {
		if s.tunnel != nil {
			s.memory.Get().copying.Store(1)
		}
	}
	return nil
}

// OmitBulk sets whether TCP segments of 8 KiB or more are left out of the copies. Copying them limits the speed of an
// upload. While the guest's acknowledgements wait for a commit, their sender repeats them after a failover.
func (m *Mirror) OmitBulk(omit bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, s := range m.sources {
		s.memory.Get().omitBulk.Store(omit)
	}
}

// KeepTaps keeps the taps until Close, even if the guest's process dies: what comes for the guest is
// copied until then, and not dropped. After an error this is not so for some taps; everything else
// works. It has no effect with Open vSwitch: there libvirt removes the tap's port.
func (m *Mirror) KeepTaps() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.pid == 0 {
		return errors.New("the guest's process is not known")
	}
	return hook.Each(m.sources, func(s *source) (err error) {
		if s.tapFile < 0 {
			s.tapFile, err = keepTap(m.pid, s.tap.Name)
		}
		return err
	})
}

func (m *Mirror) stopLocked() error {
	return hook.Each(m.sources, func(s *source) error {
		if s.account == nil {
			return nil
		}
		s.account = nil
		return s.tap.Detach(hook.Input)
	})
}

// Taken returns for each tap the number of the last packet that the guest certainly has, with all
// before it. A checkpoint that begins after this call contains them.
func (m *Mirror) Taken() ([]uint64, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.updateLocked(); err != nil {
		return nil, err
	}
	taken := make([]uint64, len(m.sources))
	for i, s := range m.sources {
		taken[i] = s.taken()
	}
	return taken, nil
}

// Stats may be called at any time.
func (m *Mirror) Stats() MirrorStats {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.statsLocked()
}

func (m *Mirror) statsLocked() MirrorStats {
	sum := m.last
	sum.OverBudget += m.budget.refused(direct)
	sum.FloodOverBudget += m.budget.refused(flooded)
	for _, s := range m.sources {
		if c := s.memory.Get(); c != nil {
			sum.Copied += c.numbered.Load()
			sum.Failed += c.failed.Load()
		}
	}
	return sum
}

// Close ends the copying. It leaves a filter on the taps that does nothing; Clear removes it. Close
// may be called again.
func (m *Mirror) Close() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.last = m.statsLocked()
	var errs []error
	for _, s := range m.sources {
		if s.account != nil {
			errs = append(errs, replaceByPass(s.tap))
		}
		errs = append(errs, s.close(m.kernel, deadline{time.Now().Add(takeTimeout), m.ended}))
	}
	errs = append(errs, m.out.close(m.kernel), m.budget.close())
	m.sources = nil
	m.kernel.Close()
	return errors.Join(errs...)
}
