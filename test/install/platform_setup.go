package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/hamgr/hamgr/bufferqdisc/input"
	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/internal/runnotes"
	"github.com/hamgr/hamgr/test/testbed"
)

// shared is a directory that the client and all hosts share. In the testbed's directory, it is called "guest".
const shared = "/opt/hamgr/guest"

// provide copies the package and the collection to the shared directory.
func (s *scenario) provide(ctx context.Context) error {
	dir := filepath.Join(s.Out, "guest")
	if err := os.RemoveAll(dir + "/ansible"); err != nil {
		return err
	}
	for file, name := range map[string]string{s.pack: "hamgr.deb", "ansible": "ansible"} {
		cmd := exec.CommandContext(ctx, "cp", "-r", file, filepath.Join(dir, name))
		if text, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%w: %s", err, text)
		}
	}
	return nil
}

// inventory gives heartbeats more time than normal: all hosts and their guests share this machine's processors.
const inventory = `hamgr:
  hosts:
    h1: {ansible_host: 10.77.0.1}
    h2: {ansible_host: 10.77.0.2}
    h3: {ansible_host: 10.77.0.3}
  vars:
    ansible_user: root
    ansible_ssh_common_args: -o StrictHostKeyChecking=no
    hamgr_package: hamgr.deb
    hamgr_settings:
      accept: [clock]
      encrypt_input: %v
      heartbeat: {interval: 100ms, timeout: 1s, second_path_timeout: 4s}
      election_timeout: 1s
`

// installWithAnsible runs the commands of README.md on the client, which has the same release as the hosts.
func (s *scenario) installWithAnsible(ctx context.Context) error {
	hasESP := input.ProbeESP() == nil // The hosts use this machine's kernel.
	runnotes.AddTimeouts(inventory)
	hosts := fmt.Appendf(nil, inventory, hasESP)
	if err := os.WriteFile(filepath.Join(s.Out, "guest", "hosts.yml"), hosts, 0o644); err != nil {
		return err
	}
	if _, err := s.Run(ctx, "client",
		"ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519 && cp /root/.ssh/id_ed25519.pub "+shared); err != nil {
		return err
	}
	if err := s.authorize(ctx, filepath.Join(s.Out, "guest", "id_ed25519.pub")); err != nil {
		return err
	}
	if _, err := s.ownAnsible(ctx, "ansible-galaxy collection install --offline ./ansible"); err != nil {
		return err
	}
	_, err := s.ownAnsible(ctx, "ansible-playbook -i hosts.yml hamgr.hamgr.site")
	return err
}

// ownAnsible runs a command of the release's own Ansible, on the client.
func (s *scenario) ownAnsible(ctx context.Context, command string) (string, error) {
	return s.run(ctx, "client", "cd "+shared+" && HOME=/root LC_ALL=C.UTF-8 ANSIBLE_PIPELINING=1 "+command)
}

// installByHand installs hamgr on emulated machines, where a playbook would take longer than the rest of the test.
func (s *scenario) installByHand(ctx context.Context) error {
	runnotes.AddTimeouts("")
	for _, h := range s.Nodes() {
		command := "hamgr cluster init --addr " + s.Host(h).IP
		if h != "h1" {
			invitation, err := s.run(ctx, "h1", "hamgr token create "+h)
			if err != nil {
				return err
			}
			_, command, _ = strings.Cut(invitation, "\n")
		}
		if _, err := s.run(ctx, h, "dpkg --force-unsafe-io -i "+shared+"/hamgr.deb && "+strings.TrimSpace(command)+
			" && systemctl enable --now hamgr"); err != nil {
			return err
		}
		if h == "h1" {
			if err := s.WaitNodes(ctx, 1); err != nil {
				return err
			}
		}
	}
	return nil
}

var guestIP, _, _ = strings.Cut(testbed.G1(0).IP, "/")

// defineGuest defines the guest with the release's virt-install and all of its default devices. The guest runs the
// lab's small system, whose responses can be checked. Its balloon has an option, so that hamgr tune keeps it.
func (s *scenario) defineGuest(ctx context.Context) error {
	g := testbed.G1(256)
	cmdline := image.CommandLine(image.NIC{IP: g.IP}) + " ledger.disks=vda"
	firmware := ""
	if s.updateFrom != "" { // An update of ovmf replaces a file that the guest uses.
		firmware = "firmware=efi,firmware.feature0.name=secure-boot,firmware.feature0.enabled=no,"
	}
	_, err := s.run(ctx, s.at, fmt.Sprintf(
		"virt-install --name g1 --osinfo debian11 --memory %d --vcpus 1 --disk size=0.25 --network bridge=br0,mac=%s "+
			"--boot '%[5]skernel=%[3]s/vmlinuz,initrd=%[3]s/initrd,kernel_args=\"%s\"' --memballoon "+
			"virtio,stats.period=10 --import --noautoconsole --noreboot",
		g.MemoryMiB, g.MAC, shared, cmdline, firmware))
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

// written waits for new records, and compares the guest's disk with all that it has acknowledged.
func (s *scenario) written(ctx context.Context) error {
	if err := s.records.More(ctx, 5); err != nil {
		return err
	}
	_, err := s.records.Check(ctx)
	return err
}
