package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/test/testbed"
)

// guestOnHost is a guest that can be protected for a part of a measurement.
type guestOnHost struct {
	*testbed.Bed
	host, name string
}

// whileProtected calls a function while the guest is protected.
func (s guestOnHost) whileProtected(ctx context.Context, mode protectionMode, do func() error, flags ...string) error {
	if text, err := s.Protect(ctx, s.host, s.name, append([]string{"--mode", string(mode)}, flags...)...); err != nil {
		return fmt.Errorf("%w: %s", err, text)
	}
	if err := do(); err != nil {
		return err
	}
	if text, err := s.Tell(ctx, s.host, "unprotect", s.name); err != nil {
		return fmt.Errorf("%w: %s", err, text)
	}
	return s.awaitUnreplicated(ctx)
}

// awaitUnreplicated waits until QEMU has stopped replicating the guest, which hamgr unprotect does not wait for.
func (s guestOnHost) awaitUnreplicated(ctx context.Context) error {
	return pollUntil(ctx, "QEMU runs the guest alone", func() (bool, error) {
		var checkpoints, state struct{ Status string }
		var mirrors []any
		err := errors.Join(s.qmp(ctx, "query-migrate", &checkpoints), s.qmp(ctx, "query-status", &state),
			s.qmp(ctx, "query-block-jobs", &mirrors))
		return (checkpoints.Status == "" || checkpoints.Status == "completed") && state.Status == "running" &&
			len(mirrors) == 0, err
	})
}

// qmp sends a command to the guest's QEMU.
func (s guestOnHost) qmp(ctx context.Context, command string, out any) error {
	return s.qmpWith(ctx, command, object{}, out)
}

// object is a JSON object for QEMU's monitor.
type object = map[string]any

// qmpWith is like qmp for a command with arguments.
func (s guestOnHost) qmpWith(ctx context.Context, command string, arguments object, out any) error {
	request, err := json.Marshal(object{"execute": command, "arguments": arguments})
	if err != nil {
		return err
	}
	text, err := s.Host(s.host).Exec(ctx, "virsh", "-q", "qemu-monitor-command", s.name, string(request))
	if err != nil {
		return err
	}
	response := struct {
		Return any
		Error  *struct{ Desc string }
	}{Return: out}
	if err := json.Unmarshal([]byte(text), &response); err != nil {
		return fmt.Errorf("%s: %w in %s", command, err, text)
	}
	if response.Error != nil {
		return fmt.Errorf("%s: %s", command, strings.TrimSpace(response.Error.Desc))
	}
	return nil
}

// pollUntil calls ready until it returns true or an error, for at most two minutes.
func pollUntil(ctx context.Context, what string, ready func() (bool, error)) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	for {
		ok, err := ready()
		if err != nil {
			return err
		}
		if ok {
			return nil
		}
		if err := wait.Sleep(ctx, 50*time.Millisecond); err != nil {
			return fmt.Errorf("waiting until %s: %w", what, err)
		}
	}
}
