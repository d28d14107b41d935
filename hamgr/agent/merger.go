package agent

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/storage/qcow2"
)

// mergeRest is the time before a merge is repeated that has paused its guest in vain, or has found its image damaged.
const mergeRest = time.Hour

// merger schedules the merges of a host, and reports those that are blocked. It never interrupts a merge, because one
// that is interrupted early has to start again.
type merger struct {
	pending func() map[string]string // returns UUIDs by name
	merge   func(ctx context.Context, name, uuid string, advanced func()) error
	report  func(subject, problem string) // may be nil

	work sync.WaitGroup

	mu      sync.Mutex
	running map[string]bool      // by name
	blocked map[string]bool      // true for a reported problem, false after a single failure
	resting map[string]time.Time // until when; see mergeRest
}

// run returns when ctx is done and the merges have been interrupted.
func (m *merger) run(ctx context.Context) {
	m.running, m.blocked, m.resting = map[string]bool{}, map[string]bool{}, map[string]time.Time{}
	defer m.work.Wait()
	for wait.Sleep(ctx, mergeEvery) == nil {
		guests := m.pending()
		m.forgetOthers(guests)
		for _, name := range slices.Sorted(maps.Keys(guests)) {
			// The guest may have been protected again while it waited for its turn.
			if uuid, still := m.pending()[name]; still && ctx.Err() == nil && !m.rests(name) {
				m.takeTurn(ctx, name, uuid)
			}
		}
	}
}

// takeTurn starts a guest's merge unless it is running, and waits up to mergeLimit for its end.
func (m *merger) takeTurn(ctx context.Context, name, uuid string) {
	if wasRunning := m.setRunning(name, true); wasRunning {
		return
	}
	done := make(chan struct{})
	m.work.Go(func() {
		defer close(done)
		defer m.setRunning(name, false)
		m.attempt(ctx, name, uuid)
	})
	select {
	case <-done:
	case <-time.After(mergeLimit):
	}
}

// attempt runs a merge once. A failure remains reported until a later attempt has succeeded, or still makes progress
// after mergePatience. Otherwise the report would come and go with each retry.
func (m *merger) attempt(ctx context.Context, name, uuid string) {
	advanced, result := make(chan struct{}, 1), make(chan error, 1)
	m.work.Go(func() { result <- m.merge(ctx, name, uuid, func() { wait.Notify(advanced) }) })

	for began := time.Now(); ; {
		select {
		case <-advanced:
			if time.Since(began) >= mergePatience {
				m.setBlocked(name, nil)
			}
		case <-time.After(mergePatience):
			m.setBlocked(name, errMergeStalled)
		case err := <-result:
			gaveUp := errors.Is(err, image.ErrNeverCaughtUp) || errors.Is(err, qcow2.ErrCorrupt)
			if gaveUp {
				m.rest(name)
				err = fmt.Errorf("%w; hamgr tries again every hour", err)
			}
			if ctx.Err() == nil && (err == nil || gaveUp || m.failsAgain(name)) {
				m.setBlocked(name, err)
			}
			return
		}
	}
}

var errMergeStalled = errors.New("it makes no progress")

func (m *merger) rest(name string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.resting[name] = time.Now().Add(mergeRest)
}

func (m *merger) rests(name string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return time.Now().Before(m.resting[name])
}

func (m *merger) setRunning(name string, running bool) (was bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	was = m.running[name]
	if running {
		m.running[name] = true
	} else {
		delete(m.running, name)
	}
	return was
}
