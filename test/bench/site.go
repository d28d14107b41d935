package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/test/internal/site"
)

// sites measures how the cost of managing a cluster grows with its hosts and guests. Package site says what is real.
var sites = section{name: "site", limit: 30 * time.Minute, run: measureSites}

var (
	siteSizes = flag.String("sites", "3/30,8/200,16/500,64/4000",
		"section site: numbers of hosts and guests; the targets compare the last size with "+baseSite.String())
	sitePatience = flag.Duration("site-patience", 2*time.Second,
		"section site: least timeout of heartbeats and elections for sites above -site-default-hosts")
	siteDefaultHosts = flag.Int("site-default-hosts", 16,
		"section site: the most hosts that this machine can run with the default timeouts")
	siteProfiles = flag.Bool("site-profiles", false, "section site: write a CPU profile of the leader for each step")
)

const (
	// siteRest is the time after which a leader without news slows down, and has finished its survey of the network.
	siteRest = 9 * time.Second
	siteIdle = 8 * time.Second
	// viewPause lets the leader's cache of the hosts' statistics expire.
	viewPause = 300 * time.Millisecond
	// siteBatch is the most commands that Raft applies together.
	siteBatch = 64
)

func measureSites(ctx context.Context, r *run) error {
	var table siteTable
	for text := range strings.SplitSeq(*siteSizes, ",") {
		size, err := site.ParseSize(text)
		if err != nil {
			return err
		}
		table = append(table, siteCosts{size, map[*siteRow]float64{}})
	}

	var errs []error
	for _, costs := range table {
		if err := r.measureSite(ctx, costs); err != nil {
			errs = append(errs, fmt.Errorf("%v: %w", costs.Size, err))
		}
	}
	for _, f := range table.figures() {
		errs = append(errs, r.Add(f))
	}
	text := table.markdown() + table.timeouts(*siteDefaultHosts, *sitePatience)
	fmt.Print("\n", text)
	return errors.Join(append(errs, os.WriteFile(r.out+".md", []byte(text), 0o644))...)
}

// siteRun is the measurement of one size.
type siteRun struct {
	*site.Site
	site.Roles
	costs map[*siteRow]float64
	idle  float64 // the leader's share of a core
}

// measureSite runs all steps, even after one has failed.
func (r *run) measureSite(ctx context.Context, costs siteCosts) (err error) {
	for row, together := range map[*siteRow]int{applyCPU: 1, batchCPU: siteBatch} {
		if costs.values[row], err = applyCost(costs.Size, together); err != nil {
			return err
		}
	}
	r.say("%v: start", costs.Size)
	s := &siteRun{costs: costs.values}
	options := site.Options{Size: costs.Size, Out: r.out}
	if costs.Hosts > *siteDefaultHosts {
		options.Patience = *sitePatience
	}
	if s.Site, err = site.Start(ctx, options); err != nil {
		return err
	}
	defer s.Close()
	if err := wait.Sleep(ctx, siteRest); err != nil {
		return err
	}

	var errs []error
	for _, step := range []struct {
		name string
		run  func(context.Context) error
	}{
		{"idle", s.measureIdle}, {"status", s.measureStatus}, {"metrics", s.measureMetrics}, {"plan", s.measurePlan},
		{"protect", s.measureProtect}, {"backup", s.measureBackup}, {"failure", s.measureFailure},
		{"return", s.Revive}, {"shutdown", s.measureShutdown},
	} {
		r.say("%v: %s", s.Size, step.name)
		if s.Roles, err = s.Site.Roles(ctx); err != nil {
			return errors.Join(append(errs, err)...)
		}
		if *siteProfiles {
			file := filepath.Join(r.out, fmt.Sprintf("%d-%d-%s.prof", s.Hosts, s.Guests, step.name))
			err = s.Profile(ctx, s.Leader, file, func() error { return step.run(ctx) })
		} else {
			err = step.run(ctx)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", step.name, err))
		}
	}
	return errors.Join(errs...)
}

// applyCost returns the CPU time of one command in ms, including garbage collection, if so many are applied together.
// Each command changes another guest.
func applyCost(size site.Size, together int) (float64, error) {
	used := func() time.Duration {
		var t unix.Timespec
		_ = unix.ClockGettime(unix.CLOCK_PROCESS_CPUTIME_ID, &t) // This clock always exists.
		return time.Duration(t.Nano())
	}
	s := size.State()
	runtime.GC()
	began, count := used(), 0
	for used()-began < 300*time.Millisecond {
		batch := core.NewBatch(s)
		for i := range uint64(together) {
			p := s.Protections[site.Guest(count%size.Guests)]
			c := core.Command{Kind: core.BackupSucceeded, Domain: p.Domain, Generation: p.Generation, Time: time.Now()}
			if _, err := batch.Apply(s.Index+1+i, c); err != nil {
				return 0, fmt.Errorf("apply a command: %w", err)
			}
			count++
		}
		s = batch.State()
	}
	return ms(used()-began) / float64(count), nil
}

// siteWork is what an operation has cost.
type siteWork struct {
	site.Counts
	cpu     float64 // of the leader in ms, beyond its idle use
	seconds float64
}

// work measures an operation. It fails if the leader changes meanwhile.
func (s *siteRun) work(ctx context.Context, operation func() error) (w siteWork, err error) {
	countsBefore, countErr := s.Counts(ctx)
	cpuBefore, cpuErr := s.CPU(s.Leader)
	began := time.Now()
	if err := errors.Join(countErr, cpuErr, operation()); err != nil {
		return w, err
	}

	took := time.Since(began)
	cpu, cpuErr := s.CPU(s.Leader)
	counts, countErr := s.Counts(ctx)
	roles, err := s.Site.Roles(ctx)
	if err == nil && roles.Term != s.Term {
		err = errors.New("there was an election")
	}
	w = siteWork{counts.Since(countsBefore), ms(cpu-cpuBefore) - s.idle*ms(took), took.Seconds()}
	return w, errors.Join(cpuErr, countErr, err)
}

func (s *siteRun) measureIdle(ctx context.Context) error {
	before, beforeErr := s.CPU(s.Manager)
	w, err := s.work(ctx, func() error { return wait.Sleep(ctx, siteIdle) })
	after, afterErr := s.CPU(s.Manager)
	if err := errors.Join(beforeErr, err, afterErr); err != nil {
		return err
	}
	s.idle = w.cpu / 1000 / w.seconds
	s.costs[idleLeader], s.costs[idleManager] = 100*s.idle, 100*(after-before).Seconds()/w.seconds
	return nil
}

// measureView records the mean CPU time of a request that changes nothing.
func (s *siteRun) measureView(ctx context.Context, row *siteRow, count int, request func() error) error {
	var sum float64
	for range count {
		if err := wait.Sleep(ctx, viewPause); err != nil {
			return err
		}
		w, err := s.work(ctx, request)
		if err != nil {
			return err
		}
		sum += w.cpu
	}
	s.costs[row] = sum / float64(count)
	return nil
}

// command runs hamgr on the leader.
func (s *siteRun) command(ctx context.Context, args ...string) error {
	_, err := s.Hamgr(ctx, s.Leader, args...)
	return err
}

func (s *siteRun) measureStatus(ctx context.Context) error {
	return s.measureView(ctx, statusCPU, 5, func() error { return s.command(ctx, "status") })
}

func (s *siteRun) measureMetrics(ctx context.Context) error {
	return s.measureView(ctx, metricsCPU, 5, func() error {
		return s.Client(s.Leader).Do(ctx, http.MethodGet, "/metrics", nil, new(apiv1.Octets))
	})
}

func (s *siteRun) measurePlan(ctx context.Context) error {
	return s.measureView(ctx, planCPU, 1, func() error { return s.command(ctx, "drain", s.Other, "--dry-run") })
}

func (s *siteRun) measureProtect(ctx context.Context) error {
	const count = 10
	w, err := s.work(ctx, func() (err error) {
		for i := 0; i < count && err == nil; i++ {
			err = s.command(ctx, "protect", site.Unprotected(i), "--mode", "restart")
		}
		return err
	})
	if err == nil {
		s.costs[protectCPU], s.costs[protectTime] = w.cpu/count, w.seconds/count
		s.costs[protectChecks] = float64(w.Checks) / count
	}
	return err
}

func (s *siteRun) measureBackup(ctx context.Context) error {
	if s.HasStandIns() {
		return nil
	}
	w, err := s.work(ctx, func() error {
		_, err := s.NightlyBackup(ctx)
		return err
	})
	if err == nil {
		backups := float64(w.Snapshots)
		s.costs[nightlyCPU], s.costs[nightlyRequests] = w.cpu/backups, float64(w.Requests)/backups
		s.costs[nightlyConnections] = float64(w.Connections) / backups
	}
	return err
}

func (s *siteRun) measureFailure(ctx context.Context) error {
	var f site.Failure
	w, err := s.work(ctx, func() (err error) {
		f, err = s.Fail(ctx, s.Roles)
		return err
	})
	if err == nil {
		s.costs[detectionTime], s.costs[decisionDelay] = f.Detected.Seconds(), f.Delay.Seconds()
		s.costs[firstDecision], s.costs[lastDecision] = f.First.Seconds(), f.Last.Seconds()
		s.costs[failureCPU], s.costs[failureTime], s.costs[failureChecks] = w.cpu, w.seconds, float64(w.Checks)
	}
	return err
}

func (s *siteRun) measureShutdown(ctx context.Context) error {
	result, err := s.ShutDown(ctx)
	if err != nil {
		return err
	}
	s.costs[shutdownTime], s.costs[shutdownCPU] = result.Duration.Seconds(), ms(result.LeaderCPU)
	return nil
}
