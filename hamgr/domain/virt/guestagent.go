package virt

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/internal/safetext"
	"github.com/hamgr/hamgr/internal/wait"
)

const (
	// agentTimeout bounds what libvirt waits for one answer of a guest agent. Before each question libvirt sees for 5 s at
	// most whether the agent is there.
	agentTimeout = 5 // seconds
	agentLimit   = 15 * time.Second
	// agentPause is before the next attempt to reach an agent whose guest stood still for a checkpoint.
	agentPause = 3 * time.Millisecond
	agentTries = 20
	// clockReadings are taken to have one that did not take long.
	clockReadings = 3
)

// An agent that hangs keeps one of libvirtd's 20 workers busy until the call times out, so calls are limited. Each
// guest has at most one call in progress, and can therefore not use up the slots of the others. Freezes take long and
// have their own slots. A thaw never waits for another guest.
var (
	agentCalls  = make(chan struct{}, 6)
	freezeCalls = make(chan struct{}, 3)
	agentTurns  sync.Map // a channel with one slot for each guest, by name
)

// ErrNoAgent is libvirt's verdict that the guest has no agent (qemu-guest-agent), or that the agent is not responding.
// It is never returned if libvirt could not be asked.
var ErrNoAgent = errors.New("its guest agent is not responding")

// ErrAgentNotConfigured is the ErrNoAgent of a guest whose definition has no channel for an agent.
var ErrAgentNotConfigured = fmt.Errorf("%w", ErrNoAgent)

// Ahead is by how much a guest's clock is ahead of this host's: between From and To.
type ClockOffset struct{ From, To time.Duration }

// GuestClock compares a guest's clock with this host's, by the guest's agent. Errors: ErrNoAgent.
func (h *Host) GuestClock(ctx context.Context, name string) (ClockOffset, error) {
	return withAgent(ctx, h, name, readClock)
}

func readClock(d *libvirt.Domain) (best ClockOffset, err error) {
	for i := range clockReadings {
		asked := time.Now()
		var shows int64
		if err := askAgent(d, `{"execute":"guest-get-time"}`, &shows); err != nil {
			return best, err
		}
		guest := time.Unix(0, shows)
		a := ClockOffset{time.Until(guest), guest.Sub(asked)}
		if i == 0 || a.To-a.From < best.To-best.From {
			best = a
		}
	}
	return best, nil
}

// SetGuestClock sets a guest's clock so that it is ahead of this host's, or a little less: by the time that this takes.
// Errors: ErrNoAgent.
func (h *Host) SetGuestClock(ctx context.Context, name string, ahead time.Duration) error {
	if err := wait.For(ctx, untilEasy(time.Now().Add(ahead))); err != nil {
		return err
	}
	_, err := withAgent(ctx, h, name, func(d *libvirt.Domain) (none struct{}, err error) {
		was, err := readClock(d)
		if err != nil {
			return none, err
		}
		err = askAgent(d, fmt.Sprintf(`{"execute":"guest-set-time","arguments":{"time":%d}}`, time.Now().Add(ahead).UnixNano()), &none)
		if err == nil || errors.Is(err, ErrNoAgent) {
			return none, err
		}
		// The agent has hwclock(8) set the hardware clock, too. A small Debian does not have that. Some agents set nothing
		// then, and others all but the hardware clock.
		if is, err := readClock(d); err == nil && is.From > was.To {
			return none, nil
		}
		return none, setByDate(d, ahead)
	})
	return err
}

// easyAt is the part of a second that suits hwclock(8). The agent has that set the guest's hardware clock, too, and hwclock keeps a
// processor busy until the next half second.
const easyAt = 350 * time.Millisecond

func untilEasy(guest time.Time) time.Duration {
	return (easyAt - time.Duration(guest.Nanosecond()) + time.Second) % time.Second
}

// setByDate has the agent run date(1). It is to be asked for the end, or it remembers the program for ever.
func setByDate(d *libvirt.Domain, ahead time.Duration) error {
	to := time.Now().Add(ahead)
	var program struct{ PID int }
	if err := askAgent(d, fmt.Sprintf(`{"execute":"guest-exec","arguments":{"path":"/bin/date","arg":["-s","@%d.%09d"]}}`, to.Unix(), to.Nanosecond()), &program); err != nil {
		return err
	}
	for range agentTries {
		var end struct {
			Exited   bool
			ExitCode int
		}
		if err := askAgent(d, fmt.Sprintf(`{"execute":"guest-exec-status","arguments":{"pid":%d}}`, program.PID), &end); err != nil {
			return err
		}
		if end.Exited && end.ExitCode != 0 {
			return fmt.Errorf("date -s exited with status %d", end.ExitCode)
		}
		if end.Exited {
			return nil
		}
		time.Sleep(agentPause)
	}
	return errors.New("date -s did not exit")
}

// PingAgent returns no error if the guest's agent answers. Errors: ErrNoAgent.
func (h *Host) PingAgent(ctx context.Context, name string) error {
	_, err := withAgent(ctx, h, name, func(d *libvirt.Domain) (none struct{}, err error) {
		return none, askAgent(d, `{"execute":"guest-ping"}`, &none)
	})
	return err
}

// ProbeAgent gives the guest's agent the given time to answer, and then waits for libvirt's verdict. Unlike a deadline
// in ctx, this tells a silent agent from a slow libvirt. Errors: ErrNoAgent.
func (h *Host) ProbeAgent(ctx context.Context, name string, timeout time.Duration) error {
	_, err := callAgent(ctx, h, name, agentCalls, timeout+agentLimit, func(d *libvirt.Domain) (none struct{}, err error) {
		// libvirt refuses the call during a checkpoint, which takes long for a busy guest.
		for end := time.Now().Add(timeout); ; {
			err = askAgentFor(d, inSeconds(timeout), `{"execute":"guest-ping"}`, &none)
			if !HasCode(err, libvirt.ERR_OPERATION_INVALID) || time.Now().After(end) {
				return none, err
			}
		}
	})
	return err
}

// Frozen reports whether the guest's file systems are frozen. Errors: ErrNoAgent.
func (h *Host) Frozen(ctx context.Context, name string) (bool, error) {
	return callAgent(ctx, h, name, nil, 2*agentLimit, func(d *libvirt.Domain) (bool, error) {
		var status string
		err := askAgent(d, `{"execute":"guest-fsfreeze-status"}`, &status)
		return status == "frozen", err
	})
}

// Freeze asks the guest's agent to flush and freeze the file systems, and returns their number. After an error they
// may still become frozen.
func (h *Host) Freeze(ctx context.Context, name string, timeout time.Duration) (int, error) {
	return callAgent(ctx, h, name, freezeCalls, timeout+agentLimit, func(d *libvirt.Domain) (n int, err error) {
		began := time.Now()
		err = askAgentFor(d, inSeconds(timeout), `{"execute":"guest-fsfreeze-freeze"}`, &n)
		if errors.Is(err, ErrNoAgent) && time.Since(began) >= timeout {
			err = fmt.Errorf("the freeze did not finish within %v; see --freeze-timeout", timeout)
		}
		return n, err
	})
}

// Thaw ends a freeze, and returns the number of file systems that were frozen. The agent runs the guest's thaw hook
// each time, and may report an error although the file systems are thawed.
func (h *Host) Thaw(ctx context.Context, name string, timeout time.Duration) (int, error) {
	return callAgent(ctx, h, name, nil, timeout+agentLimit, func(d *libvirt.Domain) (n int, err error) {
		err = askAgentFor(d, inSeconds(timeout), `{"execute":"guest-fsfreeze-thaw"}`, &n)
		return n, err
	})
}

// inSeconds rounds a timeout up to libvirt's unit.
func inSeconds(timeout time.Duration) libvirt.DomainQemuAgentCommandTimeout {
	return libvirt.DomainQemuAgentCommandTimeout(max(1, (timeout+time.Second-1)/time.Second))
}

// withAgent runs a short call to a guest's agent.
func withAgent[T any](ctx context.Context, h *Host, name string, f func(*libvirt.Domain) (T, error)) (T, error) {
	return callAgent(ctx, h, name, agentCalls, agentLimit, f)
}

// callAgent runs f once it is the guest's turn and one of the slots, if any, is free. f has its own connection,
// because libvirt handles only a few requests of one client at a time. A call that is abandoned after limit keeps its
// turn and its slot until libvirt returns.
func callAgent[T any](ctx context.Context, h *Host, name string, slots chan struct{}, limit time.Duration,
	f func(*libvirt.Domain) (T, error),
) (none T, err error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	turn, _ := agentTurns.LoadOrStore(name, make(chan struct{}, 1))
	release, err := acquire(ctx, turn.(chan struct{}), slots)
	if err != nil {
		return none, fmt.Errorf("earlier calls to guest agents have not returned: %w", err)
	}
	type result struct {
		value T
		err   error
	}
	done := make(chan result, 1)
	go func() {
		defer release()
		var r result
		r.err = h.onOwnConnection(name, func(d *libvirt.Domain) (err error) {
			if err := ctx.Err(); err != nil { // a freeze must not start after its caller has given up
				return err
			}
			r.value, err = f(d)
			return err
		})
		done <- r
	}()
	select {
	case r := <-done:
		return r.value, r.err
	case <-ctx.Done():
		return none, fmt.Errorf("libvirt did not answer in time (guest agent of %s): %w", name, context.Cause(ctx))
	}
}

// acquire takes one slot of each channel that is not nil, in order.
func acquire(ctx context.Context, channels ...chan struct{}) (release func(), err error) {
	var held []chan struct{}
	release = func() {
		for _, c := range held {
			<-c
		}
	}
	for _, c := range channels {
		if c == nil {
			continue
		}
		select {
		case c <- struct{}{}:
			held = append(held, c)
		case <-ctx.Done():
			release()
			return nil, context.Cause(ctx)
		}
	}
	return release, nil
}

func (h *Host) onOwnConnection(name string, f func(*libvirt.Domain) error) error {
	c, err := connect(h.uri)
	if err != nil {
		return fmt.Errorf("libvirt %s: %w", h.uri, err)
	}
	defer c.Close()
	return WithNamedDomain(c, name, f)
}

// askAgent asks until the guest runs: libvirt refuses that while it stands still, as in each checkpoint.
func askAgent(d *libvirt.Domain, command string, out any) error {
	return askAgentFor(d, agentTimeout, command, out)
}

func askAgentFor(d *libvirt.Domain, seconds libvirt.DomainQemuAgentCommandTimeout, command string, out any) error {
	text, err := d.QemuAgentCommand(command, seconds, 0)
	for i := 1; HasCode(err, libvirt.ERR_OPERATION_INVALID) && i < agentTries; i++ {
		time.Sleep(agentPause)
		text, err = d.QemuAgentCommand(command, seconds, 0)
	}
	if err != nil {
		return agentError(err)
	}
	var reply struct{ Return json.RawMessage }
	if err := json.Unmarshal([]byte(text), &reply); err != nil {
		return fmt.Errorf("guest agent: %w", err)
	}
	return json.Unmarshal(reply.Return, out)
}

// agentError classifies libvirt's error, and shortens its text, which may come from the guest.
func agentError(err error) error {
	said, ok := errors.AsType[libvirt.Error](err)
	if !ok {
		return err
	}
	said.Message = safetext.Line(said.Message, safetext.MaxForeign)
	switch said.Code {
	case libvirt.ERR_AGENT_UNRESPONSIVE, libvirt.ERR_AGENT_COMMAND_TIMEOUT:
		return fmt.Errorf("%w: %s", ErrNoAgent, said.Message)
	case libvirt.ERR_ARGUMENT_UNSUPPORTED:
		return fmt.Errorf("%w: %s", ErrAgentNotConfigured, said.Message)
	}
	return plainError{said}
}

// plainError shows only the message of a libvirt error.
type plainError struct{ cause libvirt.Error }

func (e plainError) Error() string { return e.cause.Message }

func (e plainError) Unwrap() error { return e.cause }
