package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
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
		if err := s.protected(ctx, mode, s.failOver); err != nil {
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
	if err := s.protected(ctx, core.Buffer, s.failOver); err != nil {
		return err
	}
	r.hosts, r.ansible, r.modes = r.hosts+", with KVM", "-", []string{"`buffer`"}
	s.passed = append(s.passed, r)
	return nil
}

// check expects hamgr check to pass. If QEMU cannot take checkpoints, it must recommend restart mode instead.
func (s *scenario) check(ctx context.Context, hasCheckpoints bool) error {
	if hasCheckpoints {
		say("hamgr check, on each host")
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
func (s *scenario) protected(ctx context.Context, mode core.Mode, events ...step) error {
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
func (s *scenario) withClient(events []step) []step {
	connect := func(ctx context.Context) error {
		s.clients++
		s.client = s.StartClient(ctx, 50*time.Millisecond, s.clients)
		return s.client.More(ctx, 5)
	}
	judge := func(ctx context.Context) error { return errors.Join(s.client.More(ctx, 5), stopClients(s.client)) }
	return append(append([]step{connect}, events...), judge)
}

// upgradeToBackports installs newer QEMU and libvirt under a protected guest, one host at a time. QEMU comes first, in
// restart mode. The failover then boots the guest with the new QEMU, which takes checkpoints under emulation, so
// libvirt can be upgraded in buffer mode. The old libvirt has defined the guest, and the new one must be able to
// replicate it.
func (s *scenario) upgradeToBackports(ctx context.Context) error {
	if err := s.protected(ctx, core.ModeRestart, s.upgradeEach("qemu-system-x86"), s.failOver); err != nil {
		return err
	}
	if err := s.protected(ctx, core.Buffer, s.upgradeEach("libvirt-daemon-system libvirt-clients"), s.newReplica,
		s.failOver); err != nil {
		return err
	}
	r, err := s.row(ctx)
	if err != nil {
		return err
	}
	r.hosts += ", upgraded to its backports under a protected guest"
	r.ansible, r.modes = "-", []string{"`restart`", "`buffer`"}
	s.passed = append(s.passed, r)
	return nil
}

// upgradeEach upgrades packages one host at a time. The guest must respond and be protected after each host.
func (s *scenario) upgradeEach(packages string) step {
	return func(ctx context.Context) error {
		for _, h := range s.Nodes() {
			if _, err := s.run(ctx, h,
				"DEBIAN_FRONTEND=noninteractive apt-get install -qy --no-download --no-install-recommends -t "+s.Suite+
					"-backports "+packages); err != nil {
				return err
			}
			if _, err := s.awaitProtected(ctx, h, 0); err != nil {
				return err
			}
			if err := s.written(ctx); err != nil {
				return err
			}
		}
		return nil
	}
}

// newReplica starts a new replication session without moving the guest.
func (s *scenario) newReplica(ctx context.Context) error {
	_, err := s.run(ctx, s.at, "hamgr solo g1 -- true && hamgr status --wait")
	return err
}
