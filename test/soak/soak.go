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

	"github.com/hamgr/hamgr/test/procgroup"
)

// soak is what was run so far.
type soak struct {
	jobs   []*job
	out    string
	to     io.Writer
	runs   int
	failed []failure
}

// failure is a run that failed.
type failure struct{ replay, log string }

// run goes on until ctx ends.
func (s *soak) run(ctx context.Context) error {
	for ctx.Err() == nil {
		log := filepath.Join(s.out, fmt.Sprintf("%03d.log", s.runs+1))
		if s.attempt(ctx, s.next(), log, log) != failed {
			_ = os.Remove(log)
		}
	}
	return s.end()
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
// the end of the soak has neither passed nor failed, even if it exits successfully.
func (s *soak) attempt(ctx context.Context, j *job, log, failedLog string) progress {
	s.runs++
	args := j.args(rand.Uint32())
	began := time.Now()
	err := logged(ctx, j, log, args)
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
		s.keep(args, failedLog)
	}
	fmt.Fprintf(s.to, "%s %6.0f s  %s: %s\n", began.Format(time.TimeOnly), took.Seconds(), j.name, outcome)
	return result
}

// buildTime is added to a job's limit, so that a hung test can print its goroutines before it is terminated.
const buildTime = 10 * time.Minute

func logged(ctx context.Context, j *job, log string, args []string) error {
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
func (s *soak) keep(args []string, log string) {
	if args[0] != "make" {
		return
	}
	evidence := filepath.Join(filepath.Dir(s.out), args[2])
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
			words[i] = "'" + w + "'"
		}
	}
	return strings.Join(words, " ")
}
