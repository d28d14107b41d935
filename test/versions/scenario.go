package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/internal/driver"
	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/testbed"
)

// protectLimit is how long the guest may take to be protected.
const protectLimit = 5 * time.Minute

var guestIP, _, _ = strings.Cut(testbed.G1(0).IP, "/")

// scenario performs an operator's tasks on three new hosts of one target.
type scenario struct {
	target
	*testbed.Bed
	began      time.Time
	transcript *os.File // every command with its output

	at      string           // the host that runs the guest
	records *testbed.Records // the writes that the guest has acknowledged
	clients uint64           // the number of clients so far, which gives each a unique name
	passed  []row
}

// test returns the combinations of versions that have passed, even if a later one fails.
func test(ctx context.Context, t target, from sources, out string) ([]row, error) {
	s := &scenario{target: t, began: time.Now(), at: "h1"}
	s.say("three hosts of " + t.title + ", kind " + string(t.kind))
	var err error
	if s.Bed, err = testbed.Up(ctx, testbed.Options{Hosts: 3, Kind: t.kind, Distribution: &t.Distribution, Empty: true, Out: out, Progress: os.Stdout}); err != nil {
		return nil, err
	}
	defer s.Down()
	if s.transcript, err = os.Create(filepath.Join(out, "transcript")); err != nil {
		return nil, err
	}
	defer s.transcript.Close()
	if err := s.provide(ctx, from); err != nil {
		return nil, err
	}
	steps := []func(context.Context) error{s.installWithAnsible, s.awaitManagers, s.defineGuest, s.tune, s.emulatedModes}
	switch {
	case t.kind == lab.KVM:
		steps = []func(context.Context) error{s.installByHand, s.awaitManagers, s.defineGuest, s.tune, s.kvmMode}
	case t.updateFrom != "":
		steps = []func(context.Context) error{s.installWithAnsible, s.awaitManagers, s.offerUpdates, s.defineGuest, s.tune, s.rollingUpdate}
	case t.Backports == lab.Downloaded:
		steps = append(steps, s.upgrade)
	}
	for _, step := range steps {
		if err = step(ctx); err != nil {
			s.SaveLogs(ctx, "g1")
			break
		}
	}
	if s.records != nil {
		s.records.Stop()
	}
	return s.passed, err
}

func (s *scenario) say(what string) {
	fmt.Printf("%s [%4.0f s] %s\n", s.name, time.Since(s.began).Seconds(), what)
}

// run runs a command as an operator would type it.
func (s *scenario) run(ctx context.Context, host, command string) (string, error) {
	s.say(host + " # " + command)
	text, err := s.Run(ctx, host, "PATH=/usr/sbin:/usr/bin; "+command)
	fmt.Fprintf(s.transcript, "%s # %s\n%s\n", host, command, text)
	return text, err
}

// awaitManagers waits until the cluster survives the loss of any host.
func (s *scenario) awaitManagers(ctx context.Context) error {
	_, err := s.WaitStatus(ctx, "h1", 3*time.Minute, "three managers are alive", func(st apiv1.Status, _ *apiv1.ProtectionStatus) bool {
		alive := 0
		for _, n := range st.Nodes {
			if n.Manager && n.State == "alive" {
				alive++
			}
		}
		return alive == 3
	})
	return err
}

// defineGuest defines the guest with the release's virt-install and all of its default devices. The guest runs the
// lab's small system, whose responses can be checked. Its balloon has an option, so that hamgr tune keeps it.
func (s *scenario) defineGuest(ctx context.Context) error {
	g := testbed.G1(256)
	cmdline := image.CommandLine(image.NIC{IP: g.IP}) + " ledger.disks=vda"
	firmware := ""
	if s.updateFrom != "" { // An update of ovmf replaces a file that the guest uses.
		firmware = "firmware=efi,firmware.feature0.name=secure-boot,firmware.feature0.enabled=no,"
	}
	_, err := s.run(ctx, s.at, fmt.Sprintf("virt-install --name g1 --osinfo debian11 --memory %d --vcpus 1 --disk size=0.25 --network bridge=br0,mac=%s "+
		"--boot '%[5]skernel=%[3]s/vmlinuz,initrd=%[3]s/initrd,kernel_args=\"%s\"' --memballoon virtio,stats.period=10 --import --noautoconsole --noreboot", g.MemoryMiB, g.MAC, shared, cmdline, firmware))
	return err
}

// tune boots the guest from the tuned definition.
func (s *scenario) tune(ctx context.Context) error {
	text, err := s.run(ctx, s.at, "hamgr tune g1 --yes && virsh start g1")
	if err != nil {
		return err
	}
	if !strings.Contains(text, "serial controller") {
		return fmt.Errorf("hamgr tune has changed nothing: %s", text)
	}
	if err := s.awaitGuest(ctx); err != nil {
		return err
	}
	s.records = s.Record(guestIP)
	return s.written(ctx)
}

// awaitGuest waits until the guest has booted, and stops its random writes, because the records are enough load.
func (s *scenario) awaitGuest(ctx context.Context) error {
	if err := s.WaitPing(ctx, guestIP); err != nil {
		return err
	}
	_, err := s.Disk(ctx, "/disk?writes_per_s=0")
	return err
}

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
	text, _ := s.run(ctx, s.at, "hamgr check")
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

// written waits for new records, and compares the guest's disk with all that it has acknowledged.
func (s *scenario) written(ctx context.Context) error {
	if err := s.records.More(ctx, 5); err != nil {
		return err
	}
	_, err := s.records.Check(ctx)
	return err
}

// awaitProtected polls a host until the guest is protected in a later generation than the given one, and records its
// primary.
func (s *scenario) awaitProtected(ctx context.Context, ask string, after uint64) (apiv1.ProtectionStatus, error) {
	g, err := s.AwaitProtected(ctx, ask, protectLimit, driver.After(after))
	if err != nil {
		return apiv1.ProtectionStatus{}, err
	}
	s.at = g.Primary
	return g, nil
}

// powerOff cuts the power of the guest's host. It starts that host again once the guest is protected, unless booting
// takes minutes.
func (s *scenario) powerOff(ctx context.Context) error {
	before, err := s.awaitProtected(ctx, s.at, 0)
	if err != nil {
		return err
	}
	s.say(before.Primary + " loses power")
	failover, err := s.FailPrimary(ctx, before, protectLimit, driver.After(before.Generation))
	if err != nil {
		return err
	}
	s.at = failover.Guest.Primary
	s.say("protected again: " + s.at + " -> " + failover.Guest.Backup)

	if err := s.awaitGuest(ctx); err != nil { // In restart mode, the guest reboots.
		return err
	}
	if err := s.written(ctx); err != nil || s.kind == lab.KVM {
		return err
	}
	if err := s.Host(before.Primary).Start(); err != nil {
		return err
	}
	return s.awaitManagers(ctx)
}
