package testbed

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"sync"
	"syscall"
	"time"

	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/traffic"
)

// Talkers generates flows between the client host and lab.Server.
type Talkers struct {
	server, client *exec.Cmd
	errs           bytes.Buffer
	ended          chan struct{}
	mu             sync.Mutex // guards counts
	counts         []traffic.Counts
}

// Talk starts the flows.
func (b *Bed) Talk(ctx context.Context, l traffic.Load) (*Talkers, error) {
	const program = "/opt/hamgr/bin/talk"
	address := lab.ServerIP + ":7000"
	t := &Talkers{ended: make(chan struct{}), server: b.Host(lab.Server).Command(ctx, program, "-serve", address)}
	t.client = b.Host("client").Command(ctx, program, "-to", address, "-flows", fmt.Sprint(l.Flows),
		"-life", l.Life.String(), "-again", l.Again.String(), "-seed", fmt.Sprint(l.Seed))
	t.client.Stderr = &t.errs
	out, err := t.client.StdoutPipe()
	if err != nil {
		return nil, err
	}
	ready, err := t.server.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := t.server.Start(); err != nil {
		return nil, err
	}
	if _, err := ready.Read(make([]byte, 1)); err != nil {
		return nil, fmt.Errorf("the server does not start: %w", err)
	}
	if err := t.client.Start(); err != nil {
		return nil, err
	}
	go func() {
		defer close(t.ended)
		for lines := json.NewDecoder(out); ; {
			var c traffic.Counts
			if lines.Decode(&c) != nil {
				break
			}
			t.mu.Lock()
			t.counts = append(t.counts, c)
			t.mu.Unlock()
		}
		t.client.Wait()
	}()
	return t, nil
}

// Counts returns the counters so far, with one sample for each second.
func (t *Talkers) Counts() []traffic.Counts {
	t.mu.Lock()
	defer t.mu.Unlock()
	return append([]traffic.Counts(nil), t.counts...)
}

// Now returns the latest sample of Counts.
func (t *Talkers) Now() (c traffic.Counts) {
	if all := t.Counts(); len(all) > 0 {
		c = all[len(all)-1]
	}
	return c
}

// talkersStopLimit is how long a connection may wait for its last response.
const talkersStopLimit = 90 * time.Second

// Stop sends a last request on each flow, and closes them all.
func (t *Talkers) Stop() (traffic.Counts, error) {
	t.client.Process.Signal(syscall.SIGTERM)
	select {
	case <-t.ended:
	case <-time.After(talkersStopLimit):
		t.client.Process.Kill()
		return t.Now(), fmt.Errorf("the clients do not end: %s", &t.errs)
	}
	t.server.Process.Signal(syscall.SIGTERM)
	t.server.Wait()
	if t.Now().Made == 0 {
		return t.Now(), fmt.Errorf("the clients have done nothing: %s", &t.errs)
	}
	return t.Now(), nil
}
