package chaos

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"sync"
	"time"

	"github.com/hamgr/hamgr/hamgr/probe"
	"github.com/hamgr/hamgr/internal/wait"
)

const (
	lasting    = 4                     // connections that stay open
	askEvery   = 20 * time.Millisecond // on each of them
	newEvery   = 50 * time.Millisecond // between two new connections
	newMost    = 64                    // that wait at the same time
	againAfter = 100 * time.Millisecond
	calmFor    = 5 * time.Second // after which a connection without requests is made anew, while nothing fails
	bodyMost   = 64 << 10        // of an answer is read
)

// answerLimit is for how long a request waits: TCP has asked again for six times or more by then. A test does not wait for as long.
var answerLimit = 30 * time.Second

// Counts are of what clients of a guest saw.
type Counts struct {
	Answers uint64 `json:"answers"`
	Lost    uint64 `json:"lost"`   // requests without an answer, although TCP has asked again, or with one that is an error
	Broken  uint64 `json:"broken"` // connections that were reset, or closed by the other side
	Calm    uint64 `json:"calm"`   // the same two while nothing failed: the service does so by itself
}

func (c Counts) minus(d Counts) Counts {
	return Counts{c.Answers - d.Answers, c.Lost - d.Lost, c.Broken - d.Broken, c.Calm - d.Calm}
}

// asker asks a guest's service as its clients do, on connections that stay open and on new ones. Its goroutines end with stop.
type asker struct {
	url *url.URL

	mu      sync.Mutex // guards what follows
	counts  Counts
	failing bool
	last    time.Time     // the last answer
	gap     time.Duration // the longest time without one since mark
	before  Counts        // as of mark

	asking  context.Context // until stop
	end     context.CancelFunc
	running sync.WaitGroup
}

// ask begins to, if the service answers.
func ask(ctx context.Context, target string) (*asker, error) {
	t, err := probe.Parse(target)
	if err != nil {
		return nil, err
	}
	try, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	if err := t.Try(try); err != nil {
		return nil, err
	}
	a := &asker{last: time.Now()}
	a.asking, a.end = context.WithCancel(context.WithoutCancel(ctx))
	if a.url, err = url.Parse(target); err != nil {
		return nil, err
	}
	for range lasting {
		a.running.Go(a.stay)
	}
	a.running.Go(a.come)
	return a, nil
}

// stop returns when all that was asked has an answer, or will get none.
func (a *asker) stop() Counts {
	a.end()
	a.running.Wait()
	return a.counts
}

// mark begins the time of a failure, or ends it: it says what was seen since the last one, and for how long nobody had an answer.
func (a *asker) mark(failing bool) (seen Counts, outage time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	seen, outage = a.counts.minus(a.before), max(a.gap, time.Since(a.last))
	a.before, a.gap, a.failing = a.counts, 0, failing
	return seen, outage
}

func (a *asker) answered() {
	a.mu.Lock()
	defer a.mu.Unlock()
	now := time.Now()
	a.gap, a.last = max(a.gap, now.Sub(a.last)), now
	a.counts.Answers++
}

func (a *asker) isFailing() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.failing
}

// missed counts a request, a connection or both. since says whether something failed when it began.
func (a *asker) missed(since bool, lost, broken uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if since || a.failing {
		a.counts.Lost += lost
		a.counts.Broken += broken
		return
	}
	a.counts.Calm += max(lost, broken)
}

// pause is for a time, or until stop, and says whether to go on.
func (a *asker) pause(d time.Duration) bool { return wait.For(a.asking, d) == nil }

// stay keeps a connection open, and opens another when that has ended.
func (a *asker) stay() {
	for a.pause(askEvery) {
		failing := a.isFailing()
		conn, err := a.dial()
		if err != nil {
			a.missed(failing, 1, 0)
			a.pause(againAfter)
			continue
		}
		if a.url.Scheme == "http" {
			a.talk(conn)
		} else {
			a.hold(conn)
		}
		conn.Close()
	}
}

// talk asks again and again.
func (a *asker) talk(conn net.Conn) {
	for r := bufio.NewReader(conn); a.pause(askEvery); {
		failing := a.isFailing()
		again, err := a.get(conn, r)
		switch {
		case errors.Is(err, errStatus):
			a.missed(failing, 1, 0)
		case err != nil:
			a.missed(failing, 1, 1)
			return
		default:
			a.answered()
		}
		if !again {
			return
		}
	}
}

// hold says nothing. The kernel asks once a second whether the other side still knows the connection.
func (a *asker) hold(conn net.Conn) {
	for began, buffer := time.Now(), make([]byte, 4096); a.pause(0); {
		failing := a.isFailing()
		if !failing && time.Since(began) > calmFor { // before the service takes it for idle
			return
		}
		conn.SetReadDeadline(time.Now().Add(againAfter))
		if _, err := conn.Read(buffer); err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
			a.missed(failing, 0, 1)
			return
		}
	}
}

// come is for new clients.
func (a *asker) come() {
	places := make(chan struct{}, newMost)
	for a.pause(newEvery) {
		select {
		case places <- struct{}{}:
		default:
			continue
		}
		a.running.Go(func() {
			defer func() { <-places }()
			failing := a.isFailing()
			if err := a.once(); err != nil {
				a.missed(failing, 1, 0)
				return
			}
			a.answered()
		})
	}
}

func (a *asker) once() error {
	conn, err := a.dial()
	if err != nil {
		return err
	}
	defer conn.Close()
	if a.url.Scheme == "http" {
		_, err = a.get(conn, bufio.NewReader(conn))
	}
	return err
}

func (a *asker) dial() (net.Conn, error) {
	d := net.Dialer{Timeout: answerLimit, KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: time.Second, Interval: time.Second, Count: int(answerLimit/time.Second) + 1}}
	d.SetMultipathTCP(false)
	return d.Dial("tcp", net.JoinHostPort(a.url.Hostname(), cmp.Or(a.url.Port(), "80")))
}

// errStatus is an answer that is none.
var errStatus = errors.New("the service returned an error")

// get says whether the connection is good for another request.
func (a *asker) get(conn net.Conn, r *bufio.Reader) (again bool, err error) {
	conn.SetDeadline(time.Now().Add(answerLimit))
	q, err := http.NewRequest(http.MethodGet, a.url.String(), nil)
	if err != nil {
		return false, err
	}
	if err := q.Write(conn); err != nil {
		return false, err
	}
	answer, err := http.ReadResponse(r, q)
	if err != nil {
		return false, err
	}
	defer answer.Body.Close()
	n, err := io.Copy(io.Discard, io.LimitReader(answer.Body, bodyMost))
	if err != nil {
		return false, err
	}
	if answer.StatusCode >= http.StatusBadRequest {
		err = fmt.Errorf("%w: %s", errStatus, answer.Status)
	}
	return n < bodyMost && !answer.Close, err
}
