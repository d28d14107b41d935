// Package seed copies a replica's disks from the backup host to the host that will hold the guest's next replica, while
// the guest stays protected. The primary takes no part in that. Package core decides when a seed is made, and package
// storage knows what it contains.
//
// The backup host runs a Sender for each replica. Once the cluster names a host, the Sender sends the whole disks, and
// then the changed blocks in passes (stream.go). After an error it connects again, and compares checksums to continue
// with what the other host already has. That host calls Admit and Receive (receiver.go).
//
// A host can also make a seed of its own stale replica (local.go).
package seed

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/syncbudget"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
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
		Kind: core.SeedResumed, Domain: s.hello.Domain, Generation: s.hello.Generation, Backup: j.host,
		Cause: now.Problem,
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

// Finish sends the last writes to a seed that is ready, and returns at the latest when ctx ends. The seed then equals
// the disks from which a moving guest continues here. Otherwise the next resync compares checksums. The disks must be
// frozen, and Finish must only be called once.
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
