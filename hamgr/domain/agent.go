package domain

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/hamgr/hamgr/internal/wait"
	"libvirt.org/go/libvirt"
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

// agentCalls are the questions to guest agents under way. An agent that hangs keeps one of libvirtd's 20 workers busy until
// it is given up.
var agentCalls = make(chan struct{}, 4)

// ErrNoAgent says that the guest has no agent (qemu-guest-agent), or none that answers.
var ErrNoAgent = errors.New("its guest agent does not answer")

// Ahead is by how much a guest's clock is ahead of this host's: between From and To.
type Ahead struct{ From, To time.Duration }

// GuestClock compares a guest's clock with this host's, by the guest's agent. Errors: ErrNoAgent.
func (h *Host) GuestClock(ctx context.Context, name string) (Ahead, error) {
	return withAgent(ctx, h, name, readClock)
}

func readClock(d *libvirt.Domain) (best Ahead, err error) {
	for i := range clockReadings {
		asked := time.Now()
		var shows int64
		if err := askAgent(d, `{"execute":"guest-get-time"}`, &shows); err != nil {
			return best, err
		}
		guest := time.Unix(0, shows)
		a := Ahead{time.Until(guest), guest.Sub(asked)}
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
			return fmt.Errorf("date -s ended with %d", end.ExitCode)
		}
		if end.Exited {
			return nil
		}
		time.Sleep(agentPause)
	}
	return errors.New("date -s does not end")
}

// PingAgent returns no error if the guest's agent answers. Errors: ErrNoAgent.
func (h *Host) PingAgent(ctx context.Context, name string) error {
	_, err := withAgent(ctx, h, name, func(d *libvirt.Domain) (none struct{}, err error) {
		return none, askAgent(d, `{"execute":"guest-ping"}`, &none)
	})
	return err
}

// Frozen reports whether the guest's file systems are frozen. Errors: ErrNoAgent.
func (h *Host) Frozen(ctx context.Context, name string) (bool, error) {
	return withAgent(ctx, h, name, func(d *libvirt.Domain) (bool, error) {
		var status string
		err := askAgent(d, `{"execute":"guest-fsfreeze-status"}`, &status)
		return status == "frozen", err
	})
}

// freezeTimeout leaves a busy guest time to flush its caches, within agentLimit.
const freezeTimeout = 14 // seconds

// Freeze has the guest's agent flush and freeze its file systems, and returns how many. After an error they may still become frozen.
func (h *Host) Freeze(ctx context.Context, name string) (int, error) {
	return withAgent(ctx, h, name, func(d *libvirt.Domain) (n int, err error) {
		err = askAgentFor(d, freezeTimeout, `{"execute":"guest-fsfreeze-freeze"}`, &n)
		return n, err
	})
}

// Thaw ends that. It does no harm to a guest that is not frozen.
func (h *Host) Thaw(ctx context.Context, name string) error {
	_, err := withAgent(ctx, h, name, func(d *libvirt.Domain) (n int, err error) {
		err = askAgent(d, `{"execute":"guest-fsfreeze-thaw"}`, &n)
		return n, err
	})
	return err
}

// withAgent runs f with a connection of its own: libvirt answers one client only so many questions at a time, and others wait.
func withAgent[T any](ctx context.Context, h *Host, name string, f func(*libvirt.Domain) (T, error)) (none T, err error) {
	ctx, cancel := context.WithTimeout(ctx, agentLimit)
	defer cancel()
	select {
	case agentCalls <- struct{}{}:
	case <-ctx.Done():
		return none, context.Cause(ctx)
	}
	return bounded(ctx, "guest agent of "+name, func() (out T, err error) {
		defer func() { <-agentCalls }()
		c, err := connect(h.uri)
		if err != nil {
			return none, fmt.Errorf("libvirt %s: %w", h.uri, err)
		}
		defer c.Close()
		err = find(c, name, func(d *libvirt.Domain) error {
			out, err = f(d)
			return err
		})
		return out, err
	})
}

// askAgent asks until the guest runs: libvirt refuses that while it stands still, as in each checkpoint.
func askAgent(d *libvirt.Domain, command string, out any) error {
	return askAgentFor(d, agentTimeout, command, out)
}

func askAgentFor(d *libvirt.Domain, seconds libvirt.DomainQemuAgentCommandTimeout, command string, out any) error {
	text, err := d.QemuAgentCommand(command, seconds, 0)
	for i := 1; hasCode(err, libvirt.ERR_OPERATION_INVALID) && i < agentTries; i++ {
		time.Sleep(agentPause)
		text, err = d.QemuAgentCommand(command, seconds, 0)
	}
	switch {
	case hasCode(err, libvirt.ERR_AGENT_UNRESPONSIVE), hasCode(err, libvirt.ERR_ARGUMENT_UNSUPPORTED), hasCode(err, libvirt.ERR_AGENT_COMMAND_TIMEOUT):
		said, _ := errors.AsType[libvirt.Error](err)
		return fmt.Errorf("%w: %s", ErrNoAgent, said.Message)
	case err != nil:
		return err
	}
	var reply struct{ Return json.RawMessage }
	if err := json.Unmarshal([]byte(text), &reply); err != nil {
		return fmt.Errorf("guest agent: %w", err)
	}
	return json.Unmarshal(reply.Return, out)
}
