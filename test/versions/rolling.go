package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/hamgr/hamgr/hamgr/core"
)

// rollingUpdate updates QEMU and the firmware with the playbook, under a UEFI guest in mode buffer.
func (s *scenario) rollingUpdate(ctx context.Context) error {
	before, err := s.row(ctx)
	if err != nil {
		return err
	}
	if err := s.protected(ctx, core.Buffer, s.previewUpdate, s.updateHosts, s.powerOff); err != nil {
		return err
	}
	r, err := s.row(ctx)
	if err != nil {
		return err
	}
	r.hosts += ", with QEMU and firmware updated under a protected guest"
	r.qemu, r.modes = before.qemu+" to "+r.qemu, []string{"`buffer`"}
	s.passed = append(s.passed, r)
	return nil
}

// previewUpdate expects --check to name the order, and to change nothing.
func (s *scenario) previewUpdate(ctx context.Context) error {
	text, err := s.ansible(ctx, "ansible-playbook -i hosts.yml hamgr.hamgr.reboot --check")
	if err != nil {
		return err
	}
	if strings.Contains(text, "no update is pending") {
		return fmt.Errorf("%s has the same QEMU package as %s; try again when Debian has a newer one",
			s.updateFrom, s.Suite)
	}
	for _, want := range []string{`"order": "h1, h2, h3"`, `"warnings": "none`} {
		if !strings.Contains(text, want) {
			return fmt.Errorf("--check printed %s, want %s", text, want)
		}
	}
	if unchanged, all := strings.Count(text, "changed=0"), strings.Count(text, "changed="); unchanged != all {
		return fmt.Errorf("--check changed %d hosts, want none: %s", all-unchanged, text)
	}
	return nil
}

// updateHosts runs the playbook, and expects the guest back on its host, in a process of the new QEMU.
func (s *scenario) updateHosts(ctx context.Context) error {
	before, err := s.awaitProtected(ctx, s.at, 0)
	if err != nil {
		return err
	}
	if _, err := s.ansible(ctx, "ansible-playbook -i hosts.yml hamgr.hamgr.reboot"); err != nil {
		return err
	}
	after, err := s.awaitProtected(ctx, s.at, before.Generation)
	if err != nil {
		return err
	}
	if after.Primary != before.Primary || after.OutdatedQEMU != "" {
		return fmt.Errorf("g1 runs on %s with the note %q, want %s and none", after.Primary, after.OutdatedQEMU,
			before.Primary)
	}
	const current = `virsh qemu-monitor-command g1 '{"execute":"query-version"}' | ` +
		`grep -F "$(dpkg-deb -f ` + shared + `/updates/new/qemu-system-x86.deb Version)"`
	if _, err := s.run(ctx, s.at, current); err != nil {
		return fmt.Errorf("g1 does not run on the new QEMU: %w", err)
	}
	return s.protectedDuringReboots(ctx)
}

// protectedDuringReboots verifies that the guest had a replica when h2 and h3 came back from their reboots. It does not
// check h1, because the playbook reboots the first host without waiting for new replicas.
func (s *scenario) protectedDuringReboots(ctx context.Context) error {
	text, err := s.run(ctx, s.at, "hamgr events -o json")
	if err != nil {
		return err
	}
	var events []core.Event
	if err := json.Unmarshal([]byte(text), &events); err != nil {
		return fmt.Errorf("parse hamgr events: %w", err)
	}
	protected, atReturn := false, map[string]bool{}
	for _, e := range events {
		switch e.Kind {
		case core.Synced:
			protected = true
		case core.GoSolo, core.MoveTo, core.FailOver:
			protected = false
		case core.RegisterNode:
			atReturn[e.Node] = protected
		}
	}
	if !atReturn["h2"] || !atReturn["h3"] {
		return errors.New("g1 had no replica during the reboot of h2 or h3; see the events in the transcript")
	}
	return nil
}
