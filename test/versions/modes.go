package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/testbed"
)

// emulatedModes tests restart mode. It also tests buffer mode if this QEMU takes checkpoints without KVM.
func (s *scenario) emulatedModes(ctx context.Context) error {
	r, err := s.row(ctx)
	if err != nil {
		return err
	}
	var major, minor int
	if _, err := fmt.Sscanf(r.qemu, "%d.%d", &major, &minor); err != nil {
		return fmt.Errorf("version %q of QEMU: %w", r.qemu, err)
	}
	modes := []core.Mode{core.ModeRestart}
	hasCheckpoints := major > 11 || major == 11 && minor >= 1
	if hasCheckpoints {
		modes = append(modes, core.Buffer)
	}
	if err := s.check(ctx, hasCheckpoints); err != nil {
		return err
	}
	for _, mode := range modes {
		if err := s.protected(ctx, mode, s.powerOff); err != nil {
			return err
		}
		r.modes = append(r.modes, "`"+string(mode)+"`")
	}
	s.passed = append(s.passed, r)
	return nil
}

func (s *scenario) kvmMode(ctx context.Context) error {
	r, err := s.row(ctx)
	if err != nil {
		return err
	}
	if _, err := s.run(ctx, s.at, `virsh dumpxml g1 | grep "<domain type='kvm'"`); err != nil {
		return err
	}
	if err := s.check(ctx, true); err != nil {
		return err
	}
	if err := s.protected(ctx, core.Buffer, s.powerOff); err != nil {
		return err
	}
	r.hosts, r.ansible, r.modes = r.hosts+", with KVM", "-", []string{"`buffer`"}
	s.passed = append(s.passed, r)
	return nil
}

// check expects hamgr check to pass. If QEMU cannot take checkpoints, it must recommend restart mode instead.
func (s *scenario) check(ctx context.Context, hasCheckpoints bool) error {
	if hasCheckpoints {
		s.say("hamgr check, on each host")
		return s.Check(ctx)
	}
	text, _ := s.run(ctx, s.at, "hamgr check") // It may fail with this QEMU; only its advice counts.
	if !strings.Contains(text, "--mode restart") {
		return fmt.Errorf("hamgr check does not name mode restart: %s", text)
	}
	return nil
}

// protected runs events while the guest is protected in a mode. No acknowledged write may be lost. In buffer mode, a
// client must also keep its TCP connection, and the guest must not reboot.
func (s *scenario) protected(ctx context.Context, mode core.Mode, events ...func(context.Context) error) error {
	if _, err := s.run(ctx, s.at, "hamgr protect g1 --mode "+string(mode)); err != nil {
		return err
	}
	if mode == core.Buffer {
		events = s.withClient(events)
	}
	for _, event := range events {
		if err := s.written(ctx); err != nil {
			return err
		}
		if err := event(ctx); err != nil {
			return err
		}
	}
	if _, err := s.run(ctx, s.at, "hamgr unprotect g1"); err != nil {
		return err
	}
	return s.written(ctx)
}

// withClient keeps one TCP connection open throughout the events.
func (s *scenario) withClient(events []func(context.Context) error) []func(context.Context) error {
	var client *testbed.Client
	connect := func(ctx context.Context) error {
		s.clients++
		client = s.StartClient(ctx, 50*time.Millisecond, s.clients)
		return client.More(ctx, 5)
	}
	judge := func(ctx context.Context) error {
		err := client.More(ctx, 5)
		if r := client.Stop(); r.TCPReset || r.Error != "" || r.Lost+r.RolledBack > 0 {
			err = errors.Join(err, fmt.Errorf("the client has noticed: %+v", r))
		}
		return err
	}
	return append(append([]func(context.Context) error{connect}, events...), judge)
}
