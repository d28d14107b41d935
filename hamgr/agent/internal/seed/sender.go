// Package seed copies a replica's disks from the backup host to the host that will hold the guest's next replica, while
// the guest stays protected. The primary takes no part in that. Package core decides when a seed is made, and package
// storage knows what it contains.
//
// The backup host runs a Sender for each replica. Once the cluster names a host, the Sender sends the whole disks, and
// then the changed blocks in passes (stream.go). After an error it connects again, and compares checksums to continue
// with what the other host already has. That host calls Admit and Receive (receiver.go).
package seed

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync/atomic"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/syncbudget"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
)

// Sender seeds one replica. The zero value has no seed, and must not be run.
type Sender struct {
	node  *node.Node
	hello wire.Hello // of the replica's session
	disks *storage.Disks
	log   *slog.Logger

	job      atomic.Pointer[job]                // nil while there is no seed
	progress atomic.Pointer[apiv1.SeedProgress] // nil while nothing is being sent
	changed  chan struct{}                      // pulses when the job has a new state
	baseline syncbudget.Baseline                // of Committed
}

// job is the seed on one host, over any number of connections.
type job struct {
	*Sender
	host   string
	cancel context.CancelFunc
	finish chan struct{} // closed to request the last pass
	done   chan struct{}

	state    atomic.Pointer[core.SeedState] // what the cluster should know; nil before the first connection has a result
	setbacks setbacks                       // only run uses it
}

// NewSender returns the Sender for the disks of a session.
func NewSender(n *node.Node, h wire.Hello, disks *storage.Disks, log *slog.Logger) *Sender {
	return &Sender{node: n, hello: h, disks: disks, log: log, changed: make(chan struct{}, 1)}
}

// Run makes the seeds that the cluster asks for, and reports their state. It returns when ctx has ended.
func (s *Sender) Run(ctx context.Context) {
	defer s.switchTo(ctx, "")
	s.node.Follow(ctx, s.changed, func(known core.State) time.Duration {
		// A later generation changes nothing, because a planned move still needs the seed for its last pass.
		if p := known.Protections[s.hello.Domain]; s.current(p) {
			s.switchTo(ctx, p.Seed.Host)
			s.report(ctx, p.Seed)
		}
		return time.Second
	})
}

func (s *Sender) current(p core.Protection) bool {
	return p.UUID == s.hello.UUID && p.Generation == s.hello.Generation
}

// switchTo ends a seed on any other host, and starts one on host unless that is empty.
func (s *Sender) switchTo(ctx context.Context, host string) {
	if old := s.job.Load(); old != nil && old.host != host {
		s.job.Store(nil)
		old.cancel()
		<-old.done
	}
	if host == "" || s.job.Load() != nil {
		return
	}
	j := &job{Sender: s, host: host, finish: make(chan struct{}), done: make(chan struct{})}
	ctx, j.cancel = context.WithCancel(ctx)
	s.job.Store(j)
	go j.run(ctx)
}

// report tells the managers about the seed if they know something else.
func (s *Sender) report(ctx context.Context, known core.SeedState) {
	j := s.job.Load()
	if j == nil || j.state.Load() == nil {
		return
	}
	now := j.state.Load()
	if now.Ready == known.Ready && now.Problem == known.Problem {
		return
	}
	c := core.Command{
		Kind: core.SeedResumed, Domain: s.hello.Domain, Generation: s.hello.Generation, Backup: j.host, Cause: now.Problem,
	}
	if now.Ready {
		c.Kind = core.Seeded
	} else if now.Problem != "" {
		c.Kind = core.SeedFailed
	}
	_ = s.node.Propose(ctx, c) // After an error, the next call tries again.
}

// Progress returns the progress of the seed, or nil if nothing is being sent.
func (s *Sender) Progress() *apiv1.SeedProgress { return s.progress.Load() }

// Committed reports how long the replica took for a commit, so that the seed yields if it delays them. Only one
// goroutine may call it.
func (s *Sender) Committed(took time.Duration, bytes uint64) {
	if s.job.Load() != nil {
		s.node.SyncBudget.Committed(&s.baseline, took, bytes)
	}
}

// Finish sends the last writes to a seed that is ready, and returns at the latest when ctx ends. The seed then equals the
// disks from which a moving guest continues here. Otherwise the next resync compares checksums. The disks must be frozen,
// and Finish must only be called once.
func (s *Sender) Finish(ctx context.Context) {
	j := s.job.Load()
	if j == nil || j.state.Load() == nil || !j.state.Load().Ready {
		return
	}
	close(j.finish)
	select {
	case <-j.done:
	case <-ctx.Done():
		s.log.Warn("the seed did not receive the last writes in time; the resync will compare checksums", "to", j.host)
	}
}

// run connects again after each error, until the seed is cancelled or the replica's generation is over.
func (j *job) run(ctx context.Context) {
	defer close(j.done)
	backoff := wait.Backoff{Min: time.Second, Max: 30 * time.Second}
	for {
		err := j.send(ctx)
		j.progress.Store(nil)
		if err == nil || ctx.Err() != nil || !j.current(j.node.Cluster.State().Protections[j.hello.Domain]) {
			return
		}
		j.log.Warn("the seed has failed; retrying", "to", j.host, "err", err)
		j.become(core.SeedState{Problem: describe(err)})
		if wait.Sleep(ctx, backoff.Next()) != nil {
			return
		}
	}
}

func (j *job) become(state core.SeedState) {
	if old := j.state.Swap(&state); old == nil || *old != state {
		wait.Notify(j.changed)
	}
}

// describe omits the port numbers from an error, because each new text is an event.
func describe(err error) string {
	if refused, ok := errors.AsType[*wire.RefusedError](err); ok {
		return core.CleanText(refused.Text)
	}
	if op, ok := errors.AsType[*net.OpError](err); ok {
		return core.CleanText("the connection has failed: " + op.Err.Error())
	}
	return core.CleanText(err.Error())
}
