package site

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"syscall"
	"time"

	"github.com/hamgr/hamgr/detector"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/wait"
)

// Failure has the times from a host's failure to the leader's reactions. A failover counts as decided once Raft has
// committed it, and the leader has applied it.
type Failure struct {
	Detected    time.Duration // The leader suspects the host.
	First, Last time.Duration // of the failovers
	// Delay is the longest time from the detection to a failover. For a guest in restart mode, it leaves out
	// heartbeat.reboot_delay, for which the managers wait on purpose.
	Delay time.Duration
}

// victim is the host that is to fail.
type victim struct {
	Host string
	Pid  int
}

// Fail fails the host r.Other, and returns when r.Manager sees all guests protected without it.
func (s *Site) Fail(ctx context.Context, r Roles) (f Failure, err error) {
	s.failed = r.Other
	leader := client.NewSocketClient(s.socket(r.Leader, controlSocket))
	if err := leader.Do(ctx, http.MethodPost, "/fail", victim{r.Other, s.processes[r.Other].Process.Pid}, &f); err != nil {
		return f, fmt.Errorf("fail %s: %w", r.Other, err)
	}

	var sum summary
	if !wait.Within(ctx, settleLimit, 100*time.Millisecond, func() bool {
		sum, err = s.summary(ctx, r.Manager)
		return err != nil || sum.Unprotected+sum.Copies[r.Other] == 0
	}) {
		err = fmt.Errorf("%d guests still use the failed host %s, and %d lack a replica",
			sum.Copies[r.Other], r.Other, sum.Unprotected)
	}
	return f, err
}

// Revive lets the host that has failed continue, without its guests, and waits until the cluster has settled.
func (s *Site) Revive(ctx context.Context) error {
	if s.failed == "" {
		return nil
	}
	if err := s.processes[s.failed].Process.Signal(syscall.SIGCONT); err != nil {
		return fmt.Errorf("revive %s: %w", s.failed, err)
	}
	s.failed = ""
	return s.settle(ctx)
}

// serveFailure runs in the leader's process, so that the measured times contain no requests.
func (r *role) serveFailure(w http.ResponseWriter, q *http.Request) {
	var v victim
	var f Failure
	err := json.NewDecoder(q.Body).Decode(&v)
	if err == nil {
		f, err = r.fail(q.Context(), v)
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	_ = json.NewEncoder(w).Encode(f) // The parent notices an incomplete response.
}

// fail waits until all guests of the victim have another host. Its process is stopped and not killed, because the
// kernel would otherwise tell the managers that the host is still up.
func (r *role) fail(ctx context.Context, v victim) (f Failure, err error) {
	waiting := maps.Clone(r.node.State().Protections)
	maps.DeleteFunc(waiting, func(_ string, p core.Protection) bool { return p.Primary != v.Host })
	if len(waiting) == 0 {
		return f, errors.New("the host has no guests")
	}
	failed := time.Now()
	if err := syscall.Kill(v.Pid, syscall.SIGSTOP); err != nil {
		return f, err
	}

	var lastDue time.Duration // like f.Last, but without the reboot delay
	for range wait.Changes(ctx, r.node.Watch, 0) {
		s, now := r.node.State(), time.Since(failed)
		for name, p := range waiting {
			if s.Protections[name].Primary == v.Host {
				continue
			}
			delete(waiting, name)
			if f.Last = now; f.First == 0 {
				f.First = now
			}
			if p.Mode == core.ModeRestart {
				lastDue = max(lastDue, now-r.node.Config.Heartbeat.RebootDelay)
			} else {
				lastDue = max(lastDue, now)
			}
		}
		if len(waiting) == 0 {
			break
		}
	}
	peer := r.node.Network.Heard()[v.Host]
	if len(waiting) > 0 || peer.State != detector.Silent {
		return f, fmt.Errorf("the host is %s, and %d guests have not failed over", peer.State, len(waiting))
	}
	f.Detected = peer.Since.Sub(failed)
	f.Delay = lastDue - f.Detected
	return f, nil
}
