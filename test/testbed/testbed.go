// Package testbed is a lab with hamgr on each host, a guest and a checking client: what
// the demo, the end-to-end tests and the benchmarks share.
package testbed

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/hamgr/hamgr/bufferqdisc/input"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/internal/driver"
	"github.com/hamgr/hamgr/test/internal/storageserver"
	"github.com/hamgr/hamgr/test/lab"
)

// Options of a testbed.
type Options struct {
	Hosts    int
	Kind     lab.Kind // of the hosts; a container by default
	Debian   bool     // they have virt-install, and the disk of a Debian guest
	SPICE    bool     // the hosts' QEMU has a SPICE server
	Cockpit  bool     // the hosts have NetworkManager and Cockpit
	LVM      bool     // the hosts have LVM, which needs a kernel of their own
	Outside  bool     // guests have a second network, with a server on it
	Empty    bool     // they have what Ansible needs, and no hamgr
	Out      string   // directory for binaries, logs and results
	Programs []string // packages of this module to have in the hosts' /opt/hamgr/bin, too
	Progress io.Writer
	Binds    []lab.Bind // more of them
	Config   string     // lines of hamgr.yaml

	Volumes []lab.Volume // for each stock host; see Volumes

	Storage []storageserver.Kind // servers to start on the client

	Distribution *lab.Distribution // replaces the lab's usual distribution on the hosts

	Program string // the hamgr that hosts start with; empty for the current source

	Tags  string                       // more build tags for hamgr, with commas
	Serve func(args []string) []string // what a host runs instead of hamgr serve with these arguments
}

// Bed is a running testbed.
type Bed struct {
	*lab.Lab
	*driver.Driver
	Out      string
	hosts    []string
	kind     lab.Kind
	patience time.Duration // how many times longer than a container everything may take
	devKVM   bool          // guests run with this machine's KVM
	nat      bool          // the firewalls translate their clients' addresses
}

// slow returns the factor by which the hosts' clocks are slowed.
func (b *Bed) slow() int {
	if b.kind == lab.KVM {
		return lab.Slow
	}
	return 1
}

const guestAddr = "10.78.0.201"

// LedgerHTTP is the address of the HTTP server in the guest g1.
const LedgerHTTP = guestAddr + ":7080"

// Up builds what is needed and starts the lab.
func Up(ctx context.Context, o Options) (*Bed, error) {
	devKVM, err := wantsKVM(o.Kind)
	if err != nil {
		return nil, err
	}
	p, err := o.prepare(ctx)
	if err != nil {
		return nil, err
	}
	out, err := filepath.Abs(o.Out)
	if err != nil {
		return nil, err
	}
	fmt.Fprintln(o.Progress, "  building hamgr, the guest and its client")
	if err := buildAll(ctx, out, p, o); err != nil {
		return nil, err
	}
	if o.Program != "" {
		if text, err := exec.CommandContext(ctx, "cp", "--remove-destination", o.Program, filepath.Join(out, "bin", "hamgr")).CombinedOutput(); err != nil {
			return nil, fmt.Errorf("%w: %s", err, text)
		}
	}
	if err := configure(filepath.Join(out, "etc"), o); err != nil {
		return nil, err
	}
	unit, err := packaged(ctx, "hamgr.service")
	if err != nil {
		return nil, err
	}
	binds := append([]lab.Bind{{From: filepath.Join(out, "bin"), To: "/opt/hamgr/bin"}, {From: filepath.Join(out, "guest"), To: "/opt/hamgr/guest"}}, o.Binds...)
	if !o.Empty {
		binds = append(binds, lab.Bind{From: filepath.Join(out, "bin"), To: "/usr/local/bin"}, lab.Bind{From: filepath.Join(out, "etc"), To: "/etc/hamgr"},
			lab.Bind{From: filepath.Join(out, "identity"), To: identityDir})
	}
	if o.Kind == lab.KVM && !o.Empty { // These hosts enforce AppArmor.
		rules, err := packaged(ctx, "apparmor")
		dir := filepath.Join(out, "apparmor")
		if err == nil {
			err = errors.Join(os.MkdirAll(dir, 0o755), os.WriteFile(filepath.Join(dir, "hamgr"), []byte(rules), 0o644))
		}
		if err != nil {
			return nil, err
		}
		binds = append(binds, lab.Bind{From: dir, To: "/etc/apparmor.d/abstractions/libvirt-qemu.d"})
	}
	b := &Bed{Out: out, kind: o.Kind, patience: 1, devKVM: devKVM}
	switch o.Kind {
	case lab.UML:
		b.patience = 4
	case lab.KVM:
		b.patience = 2 * lab.Slow
	}
	voters := 1
	if o.Hosts >= 3 {
		voters = min((o.Hosts-1)|1, 5) // an odd number
	}
	if err := enroll(filepath.Join(out, "identity"), min(voters, o.Hosts)); err != nil {
		return nil, err
	}
	var managers []string
	for i := 1; i <= o.Hosts; i++ {
		b.hosts = append(b.hosts, fmt.Sprintf("h%d", i))
		managers = append(managers, fmt.Sprintf("h%d=10.77.0.%d", i, i))
	}
	b.Driver = driver.New(driver.Lab{
		Nodes:    b.hosts,
		Host:     func(name string) driver.Host { return b.Host(name) },
		Status:   b.Status,
		LogDir:   filepath.Join(out, "logs"),
		Slowdown: int(b.patience),
	})
	b.Lab, err = lab.Up(ctx, lab.Spec{
		Root: p.Root, RunDir: filepath.Join(out, "logs"), Hosts: o.Hosts, Kind: o.Kind, Outside: o.Outside, Progress: o.Progress,
		Binds: binds, Volumes: o.Volumes, DevKVM: devKVM,
		Services: func(host string) []lab.Service {
			if o.Empty && host != "client" {
				return nil
			}
			return services(o.Kind, host, strings.Join(managers[:voters], ","), unit, o.Serve)
		},
	})
	if err != nil {
		return nil, err
	}
	if devKVM {
		err = b.probeKVM(ctx)
	}
	if err == nil && !o.Empty {
		err = b.join(ctx, b.hosts[min(voters, o.Hosts):])
	}
	if err == nil {
		err = b.startStorage(ctx, o)
	}
	if err != nil {
		b.Down()
		return nil, err
	}
	return b, nil
}

// prepare returns the root file system of the lab's containers. For hosts of kind KVM, it also adds a bind mount with
// their machine.
func (o *Options) prepare(ctx context.Context) (lab.Paths, error) {
	prepare := lab.Prepare
	switch {
	case o.Distribution != nil:
		prepare = o.Distribution.Prepare
	case len(o.Storage) > 0:
		prepare = lab.PrepareStorageServers
	case o.Debian: // This file system lacks what Ansible needs.
		prepare = lab.PrepareDebian
	case o.SPICE:
		prepare = lab.PrepareSPICE
	case o.Cockpit:
		prepare = lab.PrepareCockpit
	case o.LVM:
		prepare = lab.PrepareLVM
	case o.Empty:
		prepare = lab.PrepareManaged
	}
	hosts, err := prepare(ctx, o.Progress)
	if err != nil || o.Kind != lab.KVM {
		return hosts, err
	}
	containers := hosts
	if o.Distribution != nil { // Its QEMU may be too old to save a machine.
		if containers, err = lab.Prepare(ctx, o.Progress); err != nil {
			return containers, err
		}
	}
	machine, err := lab.PrepareKVM(ctx, containers, hosts, o.Progress)
	o.Binds = append(o.Binds, machine)
	return containers, err
}

// slowHosts is the configuration on hosts with kernels of their own, all on the few cores
// of this machine: one may have to wait that long for its turn.
const slowHosts = `heartbeat: {interval: 100ms, timeout: 1s, second_path_timeout: 4s, restart_grace: 20s}
election_timeout: 1s
`

// SharedStorage is a directory that all hosts have, and can write to.
const SharedStorage = "/opt/hamgr/guest/shared"

// configure writes the hosts' /etc/hamgr.
func configure(dir string, o Options) error {
	text := "shared_storage: [" + SharedStorage + "]\n" + o.Config
	if o.Kind != lab.KVM {
		text += "data_dir: " + DataDir + "\n" // for commands that run without the daemon
	}
	if o.Kind == lab.UML {
		text += slowHosts
	} else if o.Kind != lab.KVM && input.ProbeESP() != nil { // The hosts use this machine's kernel.
		text += "encrypt_input: false\n"
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, "hamgr.yaml"), []byte(text), 0o644)
}

// DataDir is hamgr's on every host. The directory of a host's logs outlives a loss of power,
// as disks do; its root file system does not. A host with a kernel of its own has a file
// system of its own there.
const DataDir = "/var/log/lab/data"

// localData is hamgr's data directory on a host that boots from its own disk.
const localData = "/var/lib/hamgr"

// withDisk runs a program once DataDir is a disk.
const withDisk = `set -e
disk=/var/log/lab/disk
test -e $disk || { truncate -s 1G $disk.new; mkfs.ext4 -q $disk.new; mv $disk.new $disk; }
modprobe loop
test -e /dev/loop0 || mknod /dev/loop0 b 7 0
mkdir -p ` + DataDir + `
mountpoint -q ` + DataDir + ` || mount -o loop=/dev/loop0 $disk ` + DataDir + `
exec "$@"`

func services(kind lab.Kind, host, managers, unit string, serve func([]string) []string) []lab.Service {
	switch host {
	case lab.Server:
		return nil
	case "client":
		return []lab.Service{{Name: "inspector", Args: []string{"/opt/hamgr/bin/inspector", "/var/log/lab/alarms.jsonl"}}}
	}
	args := []string{"/opt/hamgr/bin/hamgr", "serve", "--node", host, "--addr", "10.77.0." + host[1:], "--second-addr", "10.78.0." + host[1:],
		"--managers", managers, "--inspector", "http://10.77.0.100:12345", "--data", DataDir, "--identity", identityDir + host}
	if kind == lab.KVM {
		args = append(args, "--data", localData)
	}
	if serve != nil {
		args = serve(args)
	}
	if kind == lab.UML {
		args = append([]string{"/bin/sh", "-c", withDisk, "disk"}, args...)
	}
	return []lab.Service{{Name: "hamgr", Args: args, Unit: unit}}
}

// G1 is the guest that most tests use.
func G1(memoryMiB uint) image.Guest {
	return image.Guest{Name: "g1", MemoryMiB: memoryMiB, MAC: "52:54:00:78:00:01", IP: guestAddr + "/24", IP6: "fd78::201/64"}
}

// StartGuest defines and starts g1 on a host and waits until its ledger answers.
func (b *Bed) StartGuest(ctx context.Context, host string, memoryMiB uint) error {
	return b.Start(ctx, host, b.g1(memoryMiB))
}

// g1 returns G1 with the domain type that these hosts need.
func (b *Bed) g1(memoryMiB uint) image.Guest {
	g := G1(memoryMiB)
	if b.kind == lab.KVM {
		g.Type = "kvm"
	}
	return g
}

// WriteDomain shows a guest's definition to the hosts, as /opt/hamgr/guest/NAME.xml.
func (b *Bed) WriteDomain(g image.Guest) error {
	g.Dir = "/opt/hamgr/guest"
	if b.devKVM {
		g.Type = "kvm"
	}
	xml, err := g.XML()
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(b.Out, "guest", g.Name+".xml"), []byte(xml), 0o644)
}

// Start defines and starts a guest on a host and waits until it answers at its IPv4 address.
func (b *Bed) Start(ctx context.Context, host string, g image.Guest) error {
	if err := b.WriteDomain(g); err != nil {
		return err
	}
	if err := b.makeDisks(ctx, host, g); err != nil {
		return err
	}
	h := b.Host(host)
	if _, err := h.Exec(ctx, "virsh", "-q", "define", "/opt/hamgr/guest/"+g.Name+".xml"); err != nil {
		return err
	}
	if _, err := h.Exec(ctx, "virsh", "-q", "start", g.Name); err != nil {
		return err
	}
	addr, _, _ := strings.Cut(g.IP, "/")
	return b.WaitPing(ctx, addr)
}

// makeDisks gives a host the guest's disks, which are empty.
func (b *Bed) makeDisks(ctx context.Context, host string, g image.Guest) error {
	made, wanted, err := g.MakeDisks(filepath.Join(b.Out, "guest"))
	if err != nil {
		return err
	}
	for i, file := range made {
		if _, err := b.Host(host).Exec(ctx, "cp", "--sparse=always", "/opt/hamgr/guest/"+file, wanted[i]); err != nil {
			return err
		}
	}
	return nil
}

// WaitPing waits until a guest answers the client.
func (b *Bed) WaitPing(ctx context.Context, addr string) error {
	ctx, cancel := context.WithTimeout(ctx, b.patience*5*time.Minute)
	defer cancel()
	for {
		if _, err := b.Host("client").Exec(ctx, "ping", "-c1", "-W1", addr); err == nil {
			return nil
		}
		if ctx.Err() != nil {
			return fmt.Errorf("the guest does not answer; see %s/logs", b.Out)
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// Hamgr runs the command line on a host.
func (b *Bed) Hamgr(ctx context.Context, host string, args ...string) (string, error) {
	return b.Host(host).Exec(ctx, append([]string{"/opt/hamgr/bin/hamgr"}, args...)...)
}

// outcomeUnknown is hamgr's exit status when it cannot know: the leader changed meanwhile,
// as it may on a busy machine.
const outcomeUnknown = 5

// Tell runs a hamgr command, and repeats it if its outcome is unknown. Use it only for commands that are safe to
// repeat.
func (b *Bed) Tell(ctx context.Context, host string, args ...string) (text string, err error) {
	for try := range 3 {
		text, err = b.Hamgr(ctx, host, args...)
		switch {
		case try > 0 && strings.Contains(text, " is not protected"): // The first unprotect succeeded.
			return text, nil
		case try > 0 && strings.Contains(text, " is already protected"): // The first protect succeeded.
			_, err = b.WaitStatus(ctx, host, 40*time.Second, args[1]+" protected", func(s apiv1.Status, _ *apiv1.ProtectionStatus) bool {
				p, _ := s.Guest(args[1])
				return p.Phase == core.Protected
			})
			return text, err
		case exitStatus(err) != outcomeUnknown:
			return text, err
		}
	}
	return text, err
}

// Protect runs hamgr protect with Tell.
func (b *Bed) Protect(ctx context.Context, host, domain string, flags ...string) (text string, err error) {
	return b.Tell(ctx, host, append([]string{"protect", domain}, flags...)...)
}

// exitStatus is that of a command, or -1.
func exitStatus(err error) int {
	var e *exec.ExitError
	if !errors.As(err, &e) {
		return -1
	}
	return e.ExitCode()
}

// Status asks one host.
func (b *Bed) Status(ctx context.Context, host string) (s apiv1.Status, err error) {
	err = b.json(ctx, &s, host, "status", "-o", "json")
	if s.Index == 0 { // A status from before the host's restart must not end a wait.
		s.Nodes, s.Protections = nil, nil
	}
	return s, err
}

// Events asks one host.
func (b *Bed) Events(ctx context.Context, host string) (e []core.Event, err error) {
	err = b.json(ctx, &e, host, "events", "-o", "json")
	return e, err
}

func (b *Bed) json(ctx context.Context, out any, host string, args ...string) error {
	ctx, cancel := context.WithTimeout(ctx, b.patience*answerLimit)
	defer cancel()
	text, err := b.Host(host).Command(ctx, append([]string{"/opt/hamgr/bin/hamgr"}, args...)...).Output()
	if err != nil {
		return fmt.Errorf("hamgr %v on %s: %w", args, host, err)
	}
	return json.Unmarshal(text, out)
}

// WaitStatus polls a host until ok likes what it sees; ok gets g1, or nil.
func (b *Bed) WaitStatus(ctx context.Context, host string, limit time.Duration, what string, ok func(apiv1.Status, *apiv1.ProtectionStatus) bool) (apiv1.Status, error) {
	return b.AwaitStatus(ctx, host, limit, what, func(s apiv1.Status) bool {
		if len(s.Protections) == 0 {
			return ok(s, nil)
		}
		return ok(s, &s.Protections[0])
	})
}

// Nodes are the names of the hosts that run hamgr.
func (b *Bed) Nodes() []string { return b.hosts }

// WaitCluster waits until all hosts are there and a leader is known.
func (b *Bed) WaitCluster(ctx context.Context) error { return b.WaitNodes(ctx, len(b.hosts)) }

// WaitNodes waits until so many nodes are alive and a leader is known.
func (b *Bed) WaitNodes(ctx context.Context, want int) error {
	_, err := b.WaitStatus(ctx, "h1", 5*time.Minute, fmt.Sprint(want, " nodes alive"), func(s apiv1.Status, _ *apiv1.ProtectionStatus) bool {
		n := 0
		for _, x := range s.Nodes {
			if x.State == "alive" {
				n++
			}
		}
		return s.Leader != "" && n == want
	})
	return err
}

// Check waits until hamgr check passes on each host. It retries, because QEMU may start more slowly than hamgr allows.
func (b *Bed) Check(ctx context.Context) error {
	for _, h := range b.hosts {
		for end := time.Now().Add(b.patience * time.Minute); ; time.Sleep(time.Second) {
			text, err := b.Hamgr(ctx, h, "check")
			if err == nil && !strings.Contains(text, "supports COLO") { // hamgr only warns about this.
				err = fmt.Errorf("QEMU on %s did not pass the COLO probe: %s", h, text)
			}
			if err == nil {
				break
			}
			if time.Now().After(end) || ctx.Err() != nil {
				return err
			}
		}
	}
	return nil
}

// Get asks the guest's web server, from the client host.
func (b *Bed) Get(ctx context.Context, path string) (string, error) {
	return b.Host("client").Exec(ctx, "/opt/hamgr/bin/ledgerclient", "-get", "http://"+LedgerHTTP+path)
}

// Alarm is one event as the inspector got it.
type Alarm struct {
	Received time.Time `json:"received"`
	Event    struct {
		Type    string            `json:"type"`
		Details map[string]string `json:"details"`
	} `json:"event"`
}

// Alarms are what the inspector has received.
func (b *Bed) Alarms() (list []Alarm, err error) { return b.alarmsIn("alarms.jsonl") }

// alarmsIn returns the alarms that an inspector has written to a file among the client's logs.
func (b *Bed) alarmsIn(file string) (list []Alarm, err error) {
	data, err := os.ReadFile(filepath.Join(b.Out, "logs", "client", file))
	for line := range bytes.Lines(data) {
		var a Alarm
		if json.Unmarshal(line, &a) == nil {
			list = append(list, a)
		}
	}
	return list, err
}
