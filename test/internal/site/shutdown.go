package site

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/hamgr/hamgr/internal/wait"
)

// leaderPoll is how often a shutdown looks for the leader.
const leaderPoll = 100 * time.Millisecond

// Shutdown is what the shutdown of a site has cost.
type Shutdown struct {
	Duration  time.Duration // until the last daemon has exited
	LeaderCPU time.Duration // of each manager's process while it was the leader
}

// ShutDown shuts all hosts down at once, as their service does: each runs hamgr drain, and then stops its daemon.
// Stand-ins stop together with their process. Afterwards, the site can only be closed.
func (s *Site) ShutDown(ctx context.Context) (result Shutdown, err error) {
	ctx, cancel := context.WithTimeout(ctx, settleLimit)
	defer cancel()
	var meter sync.WaitGroup
	meter.Go(func() { result.LeaderCPU = s.leaderCPU(ctx) })

	began := time.Now()
	_, failures := wait.All(slices.Collect(maps.Keys(s.processes)), func(host string) (any, error) {
		hosts := []string{host}
		if host == Host(len(s.processes)-1) {
			hosts = append(hosts, s.standIns()...)
		}
		_, failures := wait.All(hosts, func(host string) (any, error) { return nil, s.drain(ctx, host) })
		return nil, errors.Join(append(slices.Collect(maps.Values(failures)), s.stop(ctx, host))...)
	})
	took := time.Since(began)
	cancel()
	meter.Wait()
	result.Duration = took
	return result, errors.Join(slices.Collect(maps.Values(failures))...)
}

// drain runs the command of hamgr.service. It must empty the host, or find that no other host can take the guests.
func (s *Site) drain(ctx context.Context, host string) error {
	_, err := s.Hamgr(ctx, host, "drain", "--until-restart", "--yes", "--timeout", "4m")
	if err != nil && strings.Contains(err.Error(), "no other host is available") {
		return nil
	}
	return err
}

// stop asks a process to exit, and waits until it has.
func (s *Site) stop(ctx context.Context, host string) error {
	c := s.processes[host]
	defer context.AfterFunc(ctx, func() { _ = c.Process.Kill() })() // Wait reports it.
	err := c.Process.Signal(syscall.SIGTERM)
	if err == nil {
		err = c.Wait()
	}
	if err != nil {
		return fmt.Errorf("stop %s: %w", host, err)
	}
	return nil
}

// leaderCPU adds up the CPU time of whichever manager leads, until ctx ends. The time of an election counts for the
// previous leader.
func (s *Site) leaderCPU(ctx context.Context) (sum time.Duration) {
	var mu sync.Mutex
	var meters sync.WaitGroup
	for i := range managers {
		meters.Go(func() {
			host, leads := Host(i), false
			before, err := s.CPU(host)
			for err == nil && wait.Sleep(ctx, leaderPoll) == nil {
				log, _ := s.Client(host).LogStatus(ctx) // It fails during the exit.
				if log.Leader != "" {
					leads = log.Leader == host
				}
				var now time.Duration
				if now, err = s.CPU(host); err == nil && leads { // It fails after the exit.
					mu.Lock()
					sum += now - before
					mu.Unlock()
				}
				before = now
			}
		})
	}
	meters.Wait()
	return sum
}

// stopOnSignal waits for SIGTERM, takes the steps of a host's daemon that do not concern libvirt, and stops the node.
func (r *role) stopOnSignal(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return nil
	case <-r.unsignalled.Done():
	}
	if err := errors.Join(r.node.Resign(ctx), r.node.AwaitSuccessor(ctx)); err != nil {
		r.node.Log.Warn("stopping without a successor", "err", err)
	}
	r.stop()
	return nil
}
