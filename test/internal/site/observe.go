package site

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"slices"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/alarm"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/transport"
)

// Counts is the work that a site has done. A host that has failed keeps its last counts.
type Counts struct {
	Requests    int64 // of commands to their hosts
	Refusals    int64 // those that failed
	Connections int64 // over TCP, between hosts and to the alarm receiver
	Checks      int64 // of whether a host can take a guest
	Snapshots   int64 // for backups
}

// Counts returns the work since the site has started.
func (s *Site) Counts(ctx context.Context) (Counts, error) {
	c := Counts{Requests: s.requests.Load(), Refusals: s.refusals.Load()}
	for host := range s.processes {
		if host != s.failed {
			sum, err := s.summary(ctx, host)
			if err != nil {
				return c, err
			}
			s.counted[host] = sum
		}
		c.Checks, c.Snapshots = c.Checks+s.counted[host].Checks, c.Snapshots+s.counted[host].Snapshots
	}

	process, err := procfs.NewProc(s.processes[Host(0)].Process.Pid)
	if err != nil {
		return c, err
	}
	snmp, err := process.Snmp() // It covers the whole namespace.
	if err != nil {
		return c, fmt.Errorf("count the connections: %w", err)
	}
	c.Connections = int64(*snmp.ActiveOpens)
	return c, nil
}

// Since returns the work after an earlier count.
func (c Counts) Since(o Counts) Counts {
	return Counts{
		c.Requests - o.Requests, c.Refusals - o.Refusals, c.Connections - o.Connections, c.Checks - o.Checks,
		c.Snapshots - o.Snapshots,
	}
}

func (s *Site) summary(ctx context.Context, host string) (summary, error) {
	return client.Get[summary](ctx, client.NewSocketClient(s.socket(host, controlSocket)), "/summary")
}

func (s *Site) transport(host, socket string) *http.Transport {
	return &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return transport.DialSocket(ctx, s.socket(host, socket))
	}}
}

// countingProxy passes the requests of commands on to a host.
func (s *Site) countingProxy(host string) http.Handler {
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: "hamgr"})
	proxy.Transport, proxy.ErrorLog = s.transport(host, apiSocket), log.New(io.Discard, "", 0)
	proxy.ModifyResponse = func(r *http.Response) error {
		if r.StatusCode >= http.StatusBadRequest {
			s.refusals.Add(1)
		}
		return nil
	}
	proxy.ErrorHandler = func(w http.ResponseWriter, r *http.Request, err error) {
		if r.Context().Err() == nil { // Otherwise the command has cancelled the request.
			s.refusals.Add(1)
		}
		http.Error(w, err.Error(), http.StatusBadGateway)
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.requests.Add(1)
		proxy.ServeHTTP(w, r)
	})
}

// CPU returns the CPU time that a host's process has used.
func (s *Site) CPU(host string) (time.Duration, error) {
	clock := ^int32(s.processes[host].Process.Pid)<<3 | 2 // as clock_getcpuclockid(3) computes it
	var t unix.Timespec
	if err := unix.ClockGettime(clock, &t); err != nil {
		return 0, fmt.Errorf("read the CPU time of %s: %w", host, err)
	}
	return time.Duration(t.Nano()), nil
}

// Profile writes a CPU profile of a host's process to a file. It covers the time that f runs.
func (s *Site) Profile(ctx context.Context, host, file string, f func() error) error {
	body, end := io.Pipe()
	q, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://hamgr/profile", body)
	if err != nil {
		return err
	}
	result := make(chan error, 1)
	go func() {
		result <- f()
		end.Close()
	}()

	var profile []byte
	r, err := s.transport(host, controlSocket).RoundTrip(q)
	if err == nil {
		defer r.Body.Close()
		profile, err = io.ReadAll(r.Body)
	}
	return errors.Join(<-result, err, os.WriteFile(file, profile, 0o644))
}

// receive is the webhook for alarms.
func (s *Site) receive(w http.ResponseWriter, r *http.Request) {
	var n alarm.Notice
	if err := json.NewDecoder(r.Body).Decode(&n); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.notices = append(s.notices, n)
}

// Notices returns what the webhook has received, the oldest first.
func (s *Site) Notices() []alarm.Notice {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.notices)
}
