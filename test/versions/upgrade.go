package main

import (
	"context"

	"github.com/hamgr/hamgr/hamgr/core"
)

// upgrade installs the backports' QEMU and libvirt under a protected guest, one host at a time. QEMU comes first, in
// restart mode. The failover then boots the guest with the new QEMU, which takes checkpoints under emulation, so
// libvirt can be upgraded in buffer mode. The old libvirt has defined the guest, and the new one must be able to
// replicate it.
func (s *scenario) upgrade(ctx context.Context) error {
	if err := s.protected(ctx, core.ModeRestart, s.upgradeEach("qemu-system-x86"), s.powerOff); err != nil {
		return err
	}
	if err := s.protected(ctx, core.Buffer, s.upgradeEach("libvirt-daemon-system libvirt-clients"), s.newReplica,
		s.powerOff); err != nil {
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
func (s *scenario) upgradeEach(packages string) func(context.Context) error {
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
