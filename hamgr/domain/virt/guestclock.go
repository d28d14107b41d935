package virt

import (
	"context"
	"errors"
	"fmt"
	"time"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/internal/wait"
)

// ClockOffset is how far a guest's clock is ahead of the host's. The true value lies between From and To, because a
// reading takes time.
type ClockOffset struct{ From, To time.Duration }

// GuestClock compares the guest's clock with this host's, using the guest agent. Errors: ErrNoAgent.
func (h *Host) GuestClock(ctx context.Context, name string) (ClockOffset, error) {
	return callAgent(ctx, h, name, agentSlots, agentCallTimeout, readClock)
}

// readClock reads the guest's clock three times, and returns the most precise result.
func readClock(d *libvirt.Domain) (best ClockOffset, err error) {
	for i := range 3 {
		sent := time.Now()
		nanoseconds, err := agentCommand[int64](d, agentReplyTimeout, `{"execute":"guest-get-time"}`)
		if err != nil {
			return best, err
		}
		guestTime := time.Unix(0, nanoseconds)
		offset := ClockOffset{From: time.Until(guestTime), To: guestTime.Sub(sent)}
		if i == 0 || offset.To-offset.From < best.To-best.From {
			best = offset
		}
	}
	return best, nil
}

// SetGuestClock sets the guest's clock to this host's time plus offset. The guest's clock ends up slightly behind that,
// by the time that the command takes. Errors: ErrNoAgent.
func (h *Host) SetGuestClock(ctx context.Context, name string, offset time.Duration) error {
	if err := wait.Sleep(ctx, hwclockDelay(time.Now().Add(offset))); err != nil {
		return err
	}
	_, err := callAgent(ctx, h, name, agentSlots, agentCallTimeout, func(d *libvirt.Domain) (struct{}, error) {
		return struct{}{}, setClock(d, offset)
	})
	return err
}

// hwclockDelay returns how long to wait so that the clock is set shortly before a half second of guest time. The agent
// runs hwclock(8), which busy-waits until the next half second.
func hwclockDelay(guestTime time.Time) time.Duration {
	const bestFraction = 350 * time.Millisecond
	return (bestFraction - time.Duration(guestTime.Nanosecond()) + time.Second) % time.Second
}

func setClock(d *libvirt.Domain, offset time.Duration) error {
	before, err := readClock(d)
	if err != nil {
		return err
	}
	command := fmt.Sprintf(`{"execute":"guest-set-time","arguments":{"time":%d}}`, time.Now().Add(offset).UnixNano())
	_, err = agentCommand[struct{}](d, agentReplyTimeout, command)
	if err == nil || errors.Is(err, ErrNoAgent) {
		return err
	}
	// The command fails if the guest lacks hwclock, as a minimal Debian does. Some agents have set the system clock by
	// then, and others have not.
	if after, err := readClock(d); err == nil && after.From > before.To {
		return nil
	}
	return setClockWithDate(d, time.Now().Add(offset))
}

// setClockWithDate runs date(1) in the guest. It collects the exit status, which the agent would otherwise keep
// forever.
func setClockWithDate(d *libvirt.Domain, to time.Time) error {
	command := fmt.Sprintf(`{"execute":"guest-exec","arguments":{"path":"/bin/date","arg":["-s","@%d.%09d"]}}`,
		to.Unix(), to.Nanosecond())
	process, err := agentCommand[struct{ PID int }](d, agentReplyTimeout, command)
	if err != nil {
		return err
	}
	type execStatus struct {
		Exited   bool
		ExitCode int
	}
	command = fmt.Sprintf(`{"execute":"guest-exec-status","arguments":{"pid":%d}}`, process.PID)
	for range agentMaxAttempts {
		status, err := agentCommand[execStatus](d, agentReplyTimeout, command)
		switch {
		case err != nil:
			return err
		case status.Exited && status.ExitCode != 0:
			return fmt.Errorf("date -s exited with status %d", status.ExitCode)
		case status.Exited:
			return nil
		}
		time.Sleep(agentRetryDelay)
	}
	return errors.New("date -s did not exit")
}
