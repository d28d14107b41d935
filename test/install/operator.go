package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/internal/driver"
	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/testbed"
)

// protectLimit is how long g1 may take to be protected.
const protectLimit = 2 * time.Minute

// operator is who installs hamgr and looks after it.
type operator struct {
	*testbed.Bed
	ansible *ansible
	report  *report
	client  *testbed.Client
	clients uint64

	transcript *os.File // the commands of run, with their output

	knows  func(field string) bool // reports whether the old version's state has a field
	guests []testbed.Ordered       // the guests other than g1
	orders []string                // the protection policies before the upgrade
}

// startHosts starts a lab, by default of stock hosts. The caller must close it.
func startHosts(ctx context.Context, options testbed.Options) (*operator, error) {
	options.Kind, options.Progress = cmp.Or(options.Kind, lab.Stock), os.Stdout
	b, err := testbed.Up(ctx, options)
	if err != nil {
		return nil, err
	}
	transcript, err := os.Create(filepath.Join(b.Out, "transcript"))
	if err != nil {
		b.Down()
		return nil, err
	}
	return &operator{Bed: b, report: &report{}, transcript: transcript}, nil
}

func (o *operator) close() {
	o.Down()
	o.transcript.Close()
}

type step = func(context.Context) error

// perform runs steps until one fails, and then saves the hosts' logs.
func (o *operator) perform(ctx context.Context, steps ...step) error {
	for _, next := range steps {
		if err := next(ctx); err != nil {
			o.SaveLogs(ctx, "g1")
			return fmt.Errorf("%w; logs are in %s", err, o.Out)
		}
	}
	return nil
}

// run runs a command as an operator would type it, without the lab's own programs.
func (o *operator) run(ctx context.Context, host, command string) (string, error) {
	say(host + " # " + strings.TrimSpace(command))
	text, err := o.Run(ctx, host, "PATH=/usr/sbin:/usr/bin; "+command)
	fmt.Fprintf(o.transcript, "%s # %s\n%s\n", host, command, text)
	return strings.TrimSpace(text), err
}

// runOnEach runs a command on one host after another.
func (o *operator) runOnEach(ctx context.Context, command string) error {
	for _, h := range o.Nodes() {
		if _, err := o.run(ctx, h, command); err != nil {
			return err
		}
	}
	return nil
}

// mistakes tries inventories with common mistakes. The playbooks must report each before they install anything.
func (o *operator) mistakes(ctx context.Context, pack string) error {
	say("inventories with mistakes")
	if err := o.ansible.write("kvm", []string{"10.77.0.1:"}, pack); err != nil {
		return err
	}
	for _, book := range []string{"site", "uninstall"} {
		if err := o.ansible.refuses(ctx, book, []string{"-e hamgr_group=kvm"}); err != nil {
			return err
		}
	}
	if err := o.ansible.write("hamgr", []string{
		"kvm1.berlin.example.com: {ansible_host: 10.77.0.1}", "kvm1.munich.example.com: {ansible_host: 10.77.0.2}",
		"h3: {ansible_host: 10.77.0.3, hamgr_addr: h3-storage}",
		"h4: {ansible_host: 10.77.0.4}", "web: {ansible_host: 10.77.0.4}",
	}, pack); err != nil {
		return err
	}
	if err := o.ansible.refuses(ctx, "site", []string{"would both be node kvm1: set hamgr_node", "set hamgr_addr", "h4 and web are the same host"}); err != nil {
		return err
	}
	if err := o.ansible.inventory([]string{"h1", "h2", "h3"}, pack); err != nil {
		return err
	}
	if err := o.ansible.refuses(ctx, "site", []string{"do you mean hamgr_witness?", "do you mean sync_mib_per_s?", "epoch: soon is not a time"},
		"-e", `{"hamgr_witnes": true, "hamgr_settings": {"sync_mib_per_sec": 80, "epoch": "soon"}}`); err != nil {
		return err
	}
	for _, h := range o.Nodes() {
		if _, err := o.Host(h).Exec(ctx, "test", "!", "-e", "/usr/bin/hamgr"); err != nil {
			return fmt.Errorf("hamgr was installed on %s: %w", h, err)
		}
	}
	return nil
}

func (o *operator) install(ctx context.Context, pack string) error {
	hosts := []string{"h1", "h2", "h3"}
	if err := o.ansible.inventory(hosts, pack); err != nil {
		return err
	}
	say("ansible-playbook hamgr.hamgr.site, for h1, h2 and h3")
	begin := time.Now()
	if _, err := o.ansible.play(ctx, "site"); err != nil {
		return err
	}
	o.report.Hosts, o.report.FirstRun = len(hosts), time.Since(begin).Seconds()
	say("the same again")
	var err error
	if o.report.SecondChanged, err = o.ansible.play(ctx, "site"); err != nil {
		return err
	}
	_, err = o.ansible.play(ctx, "site", "--check", "--diff")
	return err
}

func (o *operator) protect(ctx context.Context) error {
	say("hamgr protect g1")
	if err := o.StartGuest(ctx, "h1", 128); err != nil {
		return err
	}
	if text, err := o.Protect(ctx, "h1", "g1"); err != nil {
		return fmt.Errorf("%w: %s", err, text)
	}
	o.report.Protected = true
	say("guests with every option of hamgr protect, a user, and a saved state")
	o.guests = testbed.EveryOption()
	if err := o.ProtectEach(ctx, "h1", o.guests); err != nil {
		return err
	}
	for host, g := range residents {
		if err := o.ProtectEach(ctx, host, []testbed.Ordered{g}); err != nil {
			return err
		}
		o.guests = append(o.guests, g)
	}
	for _, command := range []string{"hamgr protect g1 --probe tcp://10.78.0.201:7000", "hamgr user create alice --role operator --file " + alice, "hamgr state save " + savedState} {
		if text, err := o.Run(ctx, "h1", command); err != nil {
			return fmt.Errorf("%s: %w: %s", command, err, text)
		}
	}
	var err error
	o.orders, err = o.Orders(ctx, "h1")
	return err
}

const (
	alice      = testbed.SharedStorage + "/alice.pem"
	savedState = "/root/state.json"
)

// residents are guests with a qcow2 image, by host. Their hosts are upgraded before they can lose power.
var residents = map[string]testbed.Ordered{"h2": resident(2), "h3": resident(3)}

func resident(n int) testbed.Ordered {
	name := fmt.Sprint("r", n)
	return testbed.Ordered{Guest: image.Guest{
		Name: name, Echo: true, MemoryMiB: image.EchoMiB,
		MAC: fmt.Sprintf("52:54:00:78:02:%02x", 160+n), IP: fmt.Sprintf("10.78.0.%d/24", 160+n),
		Disks: []image.Disk{{File: "/var/lib/libvirt/images/" + name + "-own.qcow2", Format: "qcow2", SizeMiB: 8}},
	}}
}

// onOwnImages returns an error unless each resident runs on its host, from its image under that image's own name.
func (o *operator) onOwnImages(ctx context.Context) error {
	for host, g := range residents {
		file := g.Disks[0].File
		text, err := o.Run(ctx, host, fmt.Sprintf("stat -c %%F %s && virsh -q domblklist %s", file, g.Name))
		if err != nil || !strings.HasPrefix(text, "regular file\n") || !slices.Contains(strings.Fields(text), file) {
			return errors.Join(fmt.Errorf("the upgrade has taken %s off %s on %s: %s", g.Name, file, host, text), err)
		}
	}
	return nil
}

// kept returns an error if the upgrade has lost any state.
func (o *operator) kept(ctx context.Context) error {
	for _, h := range []string{"h1", "h2", "h3"} {
		now, err := o.Orders(ctx, h)
		if err != nil {
			return err
		}
		if !slices.Equal(now, o.orders) {
			return fmt.Errorf("the orders on %s were %q, and are %q", h, o.orders, now)
		}
	}
	if text, err := o.Hamgr(ctx, "client", "--as", alice, "--url", "https://10.77.0.2:7400", "status"); err != nil {
		return fmt.Errorf("alice cannot look: %w: %s", err, text)
	}
	if text, err := o.Host("h1").Exec(ctx, "hamgr", "state", "restore", savedState); err == nil || !strings.Contains(text, "already") {
		return fmt.Errorf("a saved state is understood, and not needed: %w: %s", err, text)
	}
	if err := o.Answer(ctx, o.guests); err != nil {
		return err
	}
	return o.End(ctx, "h2", o.guests) // Otherwise their disks would count as leftovers.
}

// ask has a client ask the guest, over one connection.
func (o *operator) ask(ctx context.Context) {
	o.clients++
	o.client = o.StartClient(ctx, 15*time.Millisecond, o.clients)
}

// lost is how many requests have had no answer, or a wrong one.
func (o *operator) lost() (int, error) {
	r := o.client.Stop()
	if r.TCPReset || r.Error != "" || r.Requests == 0 {
		return r.Lost + r.RolledBack, fmt.Errorf("the client's connection has ended: %+v", r)
	}
	return r.Lost + r.RolledBack, nil
}

// powerOff cuts the power of the guest's host, and starts that host again after the failover.
func (o *operator) powerOff(ctx context.Context) error {
	before, err := o.AwaitProtected(ctx, "h2", protectLimit)
	if err != nil {
		return err
	}
	o.ask(ctx)
	time.Sleep(time.Second)
	lost := before.Primary
	say(lost + " loses power")
	failover, err := o.FailPrimary(ctx, before, protectLimit, driver.Without(lost))
	if err != nil {
		return err
	}
	time.Sleep(time.Second)
	o.report.OutageMS = float64(testbed.Outage(o.client.Samples(), failover.PoweredOff, 1).Microseconds()) / 1000
	n, err := o.lost()
	if o.report.Lost += n; err != nil {
		return err
	}
	say("the playbook, while " + lost + " is off")
	if _, err := o.ansible.play(ctx, "site", "--check"); err == nil || !strings.Contains(err.Error(), "unreachable=1") || strings.Contains(err.Error(), "NO MORE HOSTS LEFT") {
		return fmt.Errorf("a host that is off stops the others, or is not reported: %w", err)
	}
	say(fmt.Sprintf("%.0f ms of outage; %s has power again", o.report.OutageMS, lost))
	if err := o.Host(lost).Start(); err != nil {
		return err
	}
	if err := o.WaitNodes(ctx, 3); err != nil {
		return err
	}
	return o.SameState(ctx, o.knows, o.ansible.hosts...)
}

// upgradeOne upgrades only h3, so that the cluster runs both versions until the others follow.
func (o *operator) upgradeOne(ctx context.Context, pack string) error {
	say("h3 is upgraded")
	if err := o.ansible.inventory(o.ansible.hosts, pack); err != nil {
		return err
	}
	if _, err := o.ansible.play(ctx, "site", "--limit", "h3"); err != nil {
		return err
	}
	if err := o.onOwnImages(ctx); err != nil {
		return err
	}
	return o.SameState(ctx, o.knows, o.ansible.hosts...)
}

func (o *operator) upgrade(ctx context.Context) error {
	say("the others are upgraded, under load")
	before, err := o.versions(ctx)
	if err != nil {
		return err
	}
	o.ask(ctx)
	if _, err := o.ansible.play(ctx, "site"); err != nil {
		return err
	}
	if o.report.UpgradeLost, err = o.lost(); err != nil {
		return err
	}
	if err := o.onOwnImages(ctx); err != nil {
		return err
	}
	after, err := o.versions(ctx)
	if err == nil && (len(after) != 1 || len(before) != 2) {
		err = fmt.Errorf("the hosts run %v, and have run %v", after, before)
	}
	if err == nil {
		err = o.SameState(ctx, testbed.Everything, o.ansible.hosts...)
	}
	if err == nil {
		err = o.kept(ctx)
	}
	return err
}

// versions are those of all hosts.
func (o *operator) versions(ctx context.Context) (list []string, err error) {
	s, err := o.Status(ctx, "h2")
	for _, n := range s.Nodes {
		list = append(list, n.Version)
	}
	slices.Sort(list)
	return slices.Compact(list), err
}

// replace adds h4 and removes h1, which has begun the cluster.
func (o *operator) replace(ctx context.Context) error {
	say("h4 is added")
	pack := o.ansible.pack
	if err := o.ansible.inventory([]string{"h1", "h2", "h3", "h4"}, pack); err != nil {
		return err
	}
	if _, err := o.ansible.play(ctx, "site"); err != nil {
		return err
	}
	say("h1 is removed, and not the healthy h2 for a host with its name")
	if err := o.ansible.refuses(ctx, "remove", []string{"the cluster has h2 at 10.77.0.2"}, "-e", "node=h4", "-e", "hamgr_node=h2"); err != nil {
		return err
	}
	if _, err := o.ansible.play(ctx, "remove", "-e", "node=h1"); err != nil {
		return err
	}
	s, err := o.Status(ctx, "h2")
	if err != nil {
		return err
	}
	managers := 0
	for _, n := range s.Nodes {
		if n.Manager {
			managers++
		}
		if n.Name == "h1" || n.State != "alive" {
			return fmt.Errorf("%s is a node, and %s", n.Name, n.State)
		}
	}
	if managers != 3 {
		return fmt.Errorf("there are %d managers", managers)
	}
	if err := o.ansible.inventory([]string{"h2", "h3", "h4"}, pack); err != nil {
		return err
	}
	_, err = o.AwaitProtected(ctx, "h2", protectLimit, driver.Without("h1"))
	return err
}

// remains looks for everything that has hamgr's name on it.
const remains = `find / -xdev -iname '*hamgr*' -not -path '/opt/*' -not -path '/proc/*' -not -path '/sys/*' 2>/dev/null
find /var/lib/hamgr -mindepth 1 2>/dev/null
find /run /dev/shm -iname '*hamgr*' 2>/dev/null
ip -o link | grep -i hamgr
pgrep -a hamgr
systemctl list-units --all --plain --no-legend 'hamgr*'
dpkg -l | grep hamgr
getent group hamgr
true`

func (o *operator) uninstall(ctx context.Context) error {
	say("hamgr unprotect g1, and hamgr is removed from all hosts")
	if text, err := o.Tell(ctx, "h2", "unprotect", "g1"); err != nil {
		return fmt.Errorf("%w: %s", err, text)
	}
	if _, err := o.ansible.play(ctx, "uninstall"); err != nil {
		return err
	}
	for _, h := range o.ansible.hosts { // The playbook stops all daemons first, so the packages find no quorum.
		text, err := o.Run(ctx, h, "tac /var/log/apt/term.log | sed '/^Log started/q'")
		if err != nil {
			return err
		}
		if line := alarming.FindString(text); line != "" || !strings.Contains(text, "hamgr") {
			return fmt.Errorf("the removal on %s printed %q: %s", h, line, text)
		}
	}
	for _, h := range o.Nodes() {
		text, err := o.Run(ctx, h, remains)
		if err != nil {
			return err
		}
		for line := range strings.Lines(text) {
			o.report.Left = append(o.report.Left, h+": "+strings.TrimSpace(line))
		}
	}
	o.report.LeftBehind = len(o.report.Left)
	_, err := o.Host("client").Exec(ctx, "ping", "-c1", "-W5", "10.78.0.201") // the guest lives
	return err
}
