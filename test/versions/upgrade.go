package main

import (
	"context"

	"github.com/hamgr/hamgr/hamgr/core"
)

// upgrade installs QEMU and libvirt of the backports under a protected guest, host by host. QEMU comes first, in mode restart: the
// power-off boots the guest with the new one, which has checkpoints under emulation. So libvirt is upgraded in mode buffer. The guest
// was defined by the old libvirt, and must get a new replica from the new one.
func (s *scenario) upgrade(ctx context.Context) error {
	if err := s.protected(ctx, core.ModeRestart, s.upgradeEach("qemu-system-x86"), s.powerOff); err != nil {
		return err
	}
	if err := s.protected(ctx, core.Buffer, s.upgradeEach("libvirt-daemon-system libvirt-clients"), s.newReplica, s.powerOff); err != nil {
		return err
	}
	r, err := s.row(ctx)
	if err != nil {
		return err
	}
	r.hosts, r.ansible, r.modes = r.hosts+", upgraded to its backports under a protected guest", "-", []string{"`restart`", "`buffer`"}
	s.passed = append(s.passed, r)
	return nil
}

// upgradeEach upgrades packages on one host after the other. The guest must answer and be protected after each.
func (s *scenario) upgradeEach(packages string) func(context.Context) error {
	return func(ctx context.Context) error {
		for _, h := range s.Nodes() {
			if _, err := s.run(ctx, h, "DEBIAN_FRONTEND=noninteractive apt-get install -qy --no-download --no-install-recommends -t "+s.Suite+"-backports "+packages); err != nil {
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

// newReplica begins a new session with the guest where it is.
func (s *scenario) newReplica(ctx context.Context) error {
	_, err := s.run(ctx, s.at, "hamgr solo g1 -- true && hamgr status --wait")
	return err
}
