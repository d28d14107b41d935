package slowguest

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/hamgr/hamgr/internal/wait"
)

const (
	sampleEvery = 50 * time.Millisecond
	clockTick   = 10 * time.Millisecond // the unit of the times in /proc/PID/stat
)

// Sample contains the totals of a vCPU thread at one time.
type Sample struct {
	Time   time.Time
	Host   string
	Thread string        // its directory in /proc
	Waited time.Duration // for a core
	User   time.Duration // running in user mode
}

// Waited returns how long the guest's vCPU on a host has waited for a core within a period.
func (e Evidence) Waited(host string, from, until time.Time) time.Duration {
	waited, _ := usage(e.Samples, host, from, until)
	return waited
}

// usage returns by how much the totals on a host have grown between the samples within a period.
func usage(samples []Sample, host string, from, until time.Time) (waited, user time.Duration) {
	var last Sample
	for _, s := range samples {
		if s.Host != host || s.Time.Before(from) || s.Time.After(until) {
			continue
		}
		if s.Thread == last.Thread {
			waited += s.Waited - last.Waited
			user += s.User - last.User
		}
		last = s
	}
	return waited, user
}

// Watch samples the first emulated vCPU of each guest on each host, until ctx is done or stop is called. pathOn returns
// the path under which this process reaches a host's file. stop returns the samples by guest, and may be called again.
//
// There are no samples of guests that use KVM, or of hosts that have their own kernel.
func Watch(
	ctx context.Context, hosts, guests []string, pathOn func(host, path string) string,
) (stop func() map[string][]Sample) {
	ctx, cancel := context.WithCancel(ctx)
	samples := map[string][]Sample{}
	var sampler sync.WaitGroup
	sampler.Go(func() {
		threads := map[[2]string]string{}
		for more := true; more; more = wait.Sleep(ctx, sampleEvery) == nil {
			for _, host := range hosts {
				for _, guest := range guests {
					key := [2]string{host, guest}
					s, ok := read(threads[key])
					if !ok {
						threads[key] = findThread(pathOn(host, "/"), guest)
						s, ok = read(threads[key])
					}
					if ok {
						s.Host = host
						samples[guest] = append(samples[guest], s)
					}
				}
			}
		}
	})
	return func() map[string][]Sample {
		cancel()
		sampler.Wait()
		return samples
	}
}

// findThread returns the directory of a guest's vCPU thread, or "" if the host with this root directory has none.
func findThread(root, guest string) string {
	pid, _ := os.ReadFile(filepath.Join(root, "run/libvirt/qemu", guest+".pid")) // Without it, the pattern matches nothing.
	threads, _ := filepath.Glob(filepath.Join(root, "proc", strings.TrimSpace(string(pid)), "task/*"))
	for _, thread := range threads {
		if name, _ := os.ReadFile(thread + "/comm"); strings.HasSuffix(string(name), "/TCG\n") {
			return thread
		}
	}
	return ""
}

// read returns false if the thread does not exist. proc(5) describes both files.
func read(thread string) (s Sample, ok bool) {
	const utime = 11 // among the fields after the thread's name, which contains a space
	schedstat, _ := os.ReadFile(thread + "/schedstat")
	stat, _ := os.ReadFile(thread + "/stat")
	_, afterName, _ := strings.Cut(string(stat), ") ")
	fields := strings.Fields(afterName)
	if len(fields) <= utime {
		return s, false
	}
	var ticks, ran, waited int64
	_, err := fmt.Sscan(fields[utime]+" "+string(schedstat), &ticks, &ran, &waited)
	return Sample{Time: time.Now(), Thread: thread, Waited: time.Duration(waited), User: time.Duration(ticks) * clockTick}, err == nil
}
