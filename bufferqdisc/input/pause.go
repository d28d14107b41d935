package input

import (
	"errors"
	"slices"
	"time"

	"github.com/hamgr/hamgr/bufferqdisc/internal/bpf"
	"github.com/hamgr/hamgr/internal/wait"
)

const (
	// takeTimeout limits the wait for a guest to take what is in its taps' queues, and so how much
	// longer an epoch may be. QEMU may have to wait for a processor: 72 ms beside two busy loops on
	// two cores. A guest that hangs never takes it: each wait in vain halves the next one, down to
	// takeTimeoutLeast, until the guest takes all again.
	takeTimeout      = 250 * time.Millisecond
	takeTimeoutLeast = time.Millisecond

	// The wait between two looks at the queue begins with pollFirst, and doubles up to pollMost.
	pollFirst = 50 * time.Microsecond
	pollMost  = time.Millisecond
	// pollStalled is the wait for a guest that has stopped reading, such as one in its firmware. Each broadcast would
	// otherwise cost hundreds of looks.
	pollStalled = 25 * time.Millisecond

	forwardRounds = 8
)

// ErrQueued: the guest has not taken all that came before a Pause.
var ErrQueued = errors.New("packets are still in the tap's queue")

// deadline ends the wait for a guest to take packets.
type deadline struct {
	at    time.Time
	ended <-chan struct{} // closed when its process has ended
}

func (d deadline) over() bool { return wait.IsClosed(d.ended) || time.Now().After(d.at) }

// Pause holds what comes for the guest until Resume, but not longer than limit. It is copied to the
// backup as before.
//
// While QEMU stops a guest, it may accept one packet for each NIC and throw it away (net/net.c in its
// sources, net_vm_change_state_handler). To prevent that, no packet may come, and none may be in a
// tap's queue. So Pause returns when the guest has taken those in the queues, or with ErrQueued when
// that takes too long. Packets are held also after an error.
func (m *Mirror) Pause(limit time.Duration) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, s := range m.sources {
		s.memory.Get().pauseUntil.Store(bpf.Deadline(time.Now().Add(limit)))
	}
	end := deadline{time.Now().Add(m.timeout), m.ended}
	var err error
	for _, s := range m.sources {
		err = errors.Join(err, s.awaitTaken(m.kernel, end))
	}
	if errors.Is(err, ErrQueued) {
		m.timeout = max(m.timeout/2, takeTimeoutLeast)
	} else {
		m.timeout = takeTimeout
	}
	return err
}

// Resume gives the guest what was held, in order, and then what comes.
func (m *Mirror) Resume() {
	m.mu.Lock()
	defer m.mu.Unlock()
	end := deadline{time.Now().Add(m.timeout), m.ended}
	for _, s := range m.sources {
		end := end
		if s.stalled() { // If its queue is full, it will stay full.
			end.at = time.Now().Add(takeTimeoutLeast)
		}
		// Packets keep their order, except those that come after the last round: there may always be more.
		for range forwardRounds {
			if s.forward(end, s.held()); s.held() == 0 {
				break
			}
		}
		s.resume(end)
	}
}

// Stalled reports whether the guest has left packets in a tap's queue for a second, and has read none from it since.
// Pause no longer waits for those packets.
func (m *Mirror) Stalled() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.ContainsFunc(m.sources, (*source).stalled)
}

func (s *source) stalled() bool { return s.account != nil && s.account.stalled }
