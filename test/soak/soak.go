package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/hamgr/hamgr/test/internal/runnotes"
	"github.com/hamgr/hamgr/test/procgroup"
)

// soak is what was run so far.
type soak struct {
	tree    worktree
	suite   []*job // all jobs that exist
	jobs    []*job // the selected jobs
	again   bool   // whether once repeats jobs that have passed on the current code
	release bool   // whether this is the release check
	since   string // if set, once also omits the jobs that have passed at this commit or later
	out     string
	to      io.Writer
	runs    int
	failed  []failure
}

// failure is a run that failed.
type failure struct{ replay, log string }

// run goes on until ctx ends.
func (s *soak) run(ctx context.Context) error {
	for ctx.Err() == nil {
		j, unlock, err := s.lockFirst(ctx, []*job{s.next()})
		if ctx.Err() != nil && err != nil {
			break
		}
		if err != nil {
			return err
		}

		log := filepath.Join(s.out, fmt.Sprintf("%d-%03d.log", os.Getpid(), s.runs+1))
		result, err := s.attempt(ctx, j, log, log)
		unlock()
		if err != nil {
			return err
		}
		if result != failed {
			_ = os.Remove(log)
		}
	}
	return s.end()
}

// order sorts the jobs for a soak of the given length, the stalest first. Jobs that may take longer than the soak come
// last, because they would stay the stalest and use up every soak. Equally stale jobs are shuffled.
func (s *soak) order(ctx context.Context, length time.Duration) error {
	staleness, err := s.staleness(ctx, s.jobs)
	if err != nil {
		return err
	}
	excess := func(j *job) time.Duration { return max(0, j.cost.limit()-length) }
	rand.Shuffle(len(s.jobs), func(i, j int) { s.jobs[i], s.jobs[j] = s.jobs[j], s.jobs[i] })
	slices.SortStableFunc(s.jobs, func(a, b *job) int {
		return cmp.Or(cmp.Compare(excess(a), excess(b)), cmp.Compare(staleness[b], staleness[a]))
	})
	return nil
}

// next is the job that was run least, of the kind that has had least of its share of the time.
func (s *soak) next() *job {
	used := map[kind]time.Duration{}
	for _, j := range s.jobs {
		used[j.kind] += j.time / time.Duration(shares[j.kind])
	}
	return slices.MinFunc(s.jobs, func(a, b *job) int {
		return cmp.Or(cmp.Compare(used[a.kind], used[b.kind]), cmp.Compare(a.runs, b.runs))
	})
}

// attempt runs a job with its output in log, which it renames to failedLog if the job fails. A job that is cut off by
// the end of the soak has neither passed nor failed, even if it exits successfully. The error is set only if a result
// could not be written to the record.
func (s *soak) attempt(ctx context.Context, j *job, log, failedLog string) (progress, error) {
	s.runs++
	args := j.args(s.seed())
	testedCommit := s.watchTree(ctx)
	began := time.Now()
	notes, err := logged(ctx, j, log, args)
	took := time.Since(began)
	j.runs++
	j.time += took
	result, outcome := passed, "ok"
	switch {
	case ctx.Err() != nil:
		result, outcome = pending, "cut off"
	case err != nil:
		result, outcome = failed, "FAILED: "+errors.Join(err, os.Rename(log, failedLog)).Error()
		j.failures++
		s.failed = append(s.failed, failure{quoted(args), failedLog})
		s.keep(j, failedLog)
	}
	fmt.Fprintf(s.to, "%s %6.0f s  %s: %s\n", began.Format(time.TimeOnly), took.Seconds(), j.name, outcome)
	if result == pending {
		return result, nil
	}

	commit, err := testedCommit()
	if err != nil {
		fmt.Fprintln(s.to, "  this result is not recorded:", err)
		return result, nil
	}
	notes = append(describeRun(j, args, took), notes...)
	return result, s.recordRun(j, entry{commit: commit, failed: result == failed, notes: notes})
}

// buildTime is added to a job's limit, so that a hung test can print its goroutines before it is terminated.
const buildTime = 10 * time.Minute

// logged runs a job, and returns the notes that it has left.
func logged(ctx context.Context, j *job, log string, args []string) ([]string, error) {
	f, err := os.CreateTemp("", "soak-notes-")
	if err != nil {
		return nil, err
	}
	f.Close()
	defer os.Remove(f.Name())
	err = execute(ctx, j, log, append([]string{"env", runnotes.Variable + "=" + f.Name()}, args...))
	notes, readErr := runnotes.Read(f.Name())
	return notes, errors.Join(err, readErr)
}

func execute(ctx context.Context, j *job, log string, args []string) error {
	ctx, cancel := context.WithTimeout(ctx, j.cost.limit()+buildTime)
	defer cancel()
	f, err := os.Create(log)
	if err != nil {
		return err
	}
	defer f.Close()
	cmd := procgroup.Command(ctx, args...)
	cmd.Stdout, cmd.Stderr = f, f
	if err := cmd.Run(); err != nil || j.verify == nil {
		return err
	}
	output, err := os.ReadFile(log)
	if err != nil {
		return err
	}
	return j.verify(output)
}

// keep moves what a campaign has written, its evidence, to where the next one does not
// write over it.
func (s *soak) keep(j *job, log string) {
	if j.results == "" {
		return
	}
	evidence := filepath.Join(filepath.Dir(s.out), j.results)
	kept := strings.TrimSuffix(log, filepath.Ext(log))
	_ = os.RemoveAll(kept) // It belongs to the log that was just replaced.
	if err := os.Rename(evidence, kept); err != nil && !os.IsNotExist(err) {
		fmt.Fprintln(s.to, "the evidence could not be kept:", err)
	}
}

// end prints the table, and how to replay what failed.
func (s *soak) end() error {
	fmt.Fprintln(s.to)
	t := tabwriter.NewWriter(s.to, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(t, "runs\tfailures\tseconds\t  what")
	slices.SortFunc(s.jobs, func(a, b *job) int { return cmp.Or(cmp.Compare(a.kind, b.kind), cmp.Compare(a.name, b.name)) })
	left := 0
	for _, j := range s.jobs {
		if j.runs == 0 {
			left++
			continue
		}
		fmt.Fprintf(t, "%d\t%d\t%.0f\t  %s\n", j.runs, j.failures, j.time.Seconds(), j.name)
	}
	t.Flush()
	if left > 0 {
		fmt.Fprintf(s.to, "\nfor %d more of %d there was no time\n", left, len(s.jobs))
	}
	if len(s.failed) == 0 {
		return nil
	}
	s.printReplays()
	return fmt.Errorf("%d of %d runs failed", len(s.failed), s.runs)
}

func (s *soak) printReplays() {
	if len(s.failed) > 0 {
		fmt.Fprintln(s.to, "\nto replay what failed:")
	}
	for _, f := range s.failed {
		fmt.Fprintf(s.to, "  %s\n      its output: %s\n", f.replay, f.log)
	}
}

// quoted is a command as a shell takes it.
func quoted(args []string) string {
	words := slices.Clone(args)
	for i, w := range words {
		if strings.ContainsAny(w, "^$ ()|") {
			words[i] = "'" + strings.ReplaceAll(w, "'", `'\''`) + "'"
		}
	}
	return strings.Join(words, " ")
}
