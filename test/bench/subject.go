package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/hamgr/hamgr/test/testbed"
)

// subject is a guest on a host.
type subject struct {
	*testbed.Bed
	host, name string
}

// while calls a function while the guest is protected.
func (s subject) while(ctx context.Context, w way, do func() error, flags ...string) error {
	if text, err := s.Protect(ctx, s.host, s.name, append([]string{"--mode", string(w)}, flags...)...); err != nil {
		return fmt.Errorf("%w: %s", err, text)
	}
	if err := do(); err != nil {
		return err
	}
	if text, err := s.Tell(ctx, s.host, "unprotect", s.name); err != nil {
		return fmt.Errorf("%w: %s", err, text)
	}
	return s.released(ctx)
}

// released waits until QEMU has stopped replicating the guest, which hamgr unprotect does not wait for.
func (s subject) released(ctx context.Context) error {
	return s.until(ctx, "QEMU runs the guest alone", func() (bool, error) {
		var checkpoints, state struct{ Status string }
		var mirrors []any
		err := errors.Join(s.qmp(ctx, "query-migrate", &checkpoints), s.qmp(ctx, "query-status", &state),
			s.qmp(ctx, "query-block-jobs", &mirrors))
		return (checkpoints.Status == "" || checkpoints.Status == "completed") && state.Status == "running" &&
			len(mirrors) == 0, err
	})
}

// qmp sends a command to the guest's QEMU.
func (s subject) qmp(ctx context.Context, command string, out any) error {
	said, err := s.Host(s.host).Exec(ctx, "virsh", "-q", "qemu-monitor-command", s.name, fmt.Sprintf(`{"execute": %q}`, command))
	if err != nil {
		return err
	}
	answer := struct {
		Return any
		Error  *struct{ Desc string }
	}{Return: out}
	if err := json.Unmarshal([]byte(said), &answer); err != nil {
		return fmt.Errorf("%s: %w in %s", command, err, said)
	}
	if answer.Error != nil {
		return fmt.Errorf("%s: %s", command, strings.TrimSpace(answer.Error.Desc))
	}
	return nil
}

func (s subject) until(ctx context.Context, what string, ready func() (bool, error)) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	for {
		ok, err := ready()
		if ok || err != nil {
			return err
		}
		if err := wait(ctx, 50*time.Millisecond); err != nil {
			return fmt.Errorf("waiting until %s: %w", what, err)
		}
	}
}
