package virt

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/semaphore"
	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/internal/safetext"
)

const (
	// agentReplyTimeout is how long libvirt waits for the reply to a short command.
	agentReplyTimeout = 5 * time.Second
	// agentCallTimeout limits a whole call. Before each command, libvirt spends up to 5 s checking that the agent runs.
	agentCallTimeout = 15 * time.Second
	// libvirt refuses agent commands while the guest is paused, as it is at every checkpoint, so they are retried.
	agentRetryDelay  = 3 * time.Millisecond
	agentRetryTime   = 500 * time.Millisecond // longer than the usual pause of a throttled guest
	agentMaxAttempts = 20
)

// An agent that hangs keeps one of libvirtd's 20 workers busy until the call times out, so calls are limited. Each
// guest has at most one call in progress, and can therefore not use up the slots of the others. Freezes and shutdowns
// take long and have their own slots. A thaw never waits for another guest.
var (
	agentSlots    = semaphore.NewWeighted(6)
	freezeSlots   = semaphore.NewWeighted(3)
	shutdownSlots = semaphore.NewWeighted(4)
	agentLocks    domainLocks
)

// ErrNoAgent is libvirt's verdict that the guest has no agent (qemu-guest-agent), or that the agent is not responding.
// It is never returned if libvirt could not be asked.
var ErrNoAgent = errors.New("its guest agent is not responding")

// ErrAgentNotConfigured is the ErrNoAgent of a guest whose definition has no channel for an agent.
var ErrAgentNotConfigured = fmt.Errorf("%w", ErrNoAgent)

// callAgent runs f once the guest's earlier calls have returned and one of the slots, if not nil, is free. f has its
// own connection, because libvirt handles only a few requests of one client at a time. A call that is abandoned after
// the timeout keeps its lock and its slot until libvirt returns.
func callAgent[T any](ctx context.Context, h *Host, name string, slots *semaphore.Weighted, timeout time.Duration,
	f func(*libvirt.Domain) (T, error),
) (zero T, _ error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	release, err := reserveAgent(ctx, name, slots)
	if err != nil {
		return zero, fmt.Errorf("earlier calls to guest agents have not returned: %w", err)
	}
	return await(ctx, "libvirt did not answer in time (guest agent of "+name+")", func() (result T, err error) {
		defer release()
		c, err := connect(h.pool.uri)
		if err != nil {
			return result, fmt.Errorf("connect to libvirt %s: %w", h.pool.uri, err)
		}
		defer c.Close()
		err = WithNamedDomain(c, name, func(d *libvirt.Domain) error {
			if err := ctx.Err(); err != nil { // A freeze must not start after its caller has given up.
				return err
			}
			result, err = f(d)
			return err
		})
		return result, err
	})
}

// reserveAgent takes the guest's lock, and then one of the slots unless slots is nil.
func reserveAgent(ctx context.Context, name string, slots *semaphore.Weighted) (release func(), err error) {
	unlock, err := acquire(ctx, agentLocks.forDomain(name))
	if err != nil || slots == nil {
		return unlock, err
	}
	releaseSlot, err := acquire(ctx, slots)
	if err != nil {
		unlock()
		return nil, err
	}
	return func() {
		releaseSlot()
		unlock()
	}, nil
}

// agentCommand sends a JSON command to the guest's agent, and decodes the value that it returns. The timeout is rounded
// up to whole seconds.
func agentCommand[T any](d *libvirt.Domain, timeout time.Duration, command string) (result T, _ error) {
	seconds := libvirt.DomainQemuAgentCommandTimeout(max(1, (timeout+time.Second-1)/time.Second))
	text, err := d.QemuAgentCommand(command, seconds, 0)
	for end := time.Now().Add(agentRetryTime); HasCode(err, libvirt.ERR_OPERATION_INVALID) && time.Now().Before(end); {
		time.Sleep(agentRetryDelay)
		text, err = d.QemuAgentCommand(command, seconds, 0)
	}
	if err != nil {
		return result, agentError(err)
	}
	return parseAgentReply[T](text)
}

// maxAgentReply is far more than the reply to any command that hamgr sends. libvirt passes on megabytes.
const maxAgentReply = 64 << 10

// parseAgentReply returns the value in a reply. Its errors are short, although the decoder quotes the guest's text.
func parseAgentReply[T any](text string) (result T, _ error) {
	if len(text) > maxAgentReply {
		return result, fmt.Errorf("the guest agent's reply has %d bytes, but the limit is %d", len(text), maxAgentReply)
	}
	var reply struct{ Return json.RawMessage }
	if err := cmp.Or(json.Unmarshal([]byte(text), &reply), json.Unmarshal(reply.Return, &result)); err != nil {
		return result, fmt.Errorf("parse the guest agent's reply: %s", safetext.Line(err.Error(), safetext.MaxForeign))
	}
	return result, nil
}

// agentError classifies libvirt's error, and shortens its text, which may come from the guest.
func agentError(err error) error {
	cause, ok := errors.AsType[libvirt.Error](err)
	if !ok {
		return err
	}
	cause.Message = safetext.Line(cause.Message, safetext.MaxForeign)
	switch cause.Code {
	case libvirt.ERR_AGENT_UNRESPONSIVE, libvirt.ERR_AGENT_COMMAND_TIMEOUT:
		return ErrNoAgent // libvirt's message only repeats this.
	case libvirt.ERR_ARGUMENT_UNSUPPORTED:
		return fmt.Errorf("%w: %s", ErrAgentNotConfigured, cause.Message)
	}
	return withoutCodes(cause)
}
