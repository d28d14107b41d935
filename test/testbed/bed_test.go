package testbed

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/internal/driver"
	"github.com/hamgr/hamgr/test/lab"
)

var must = check.Must

// hostsVariable may say what most tests' hosts are. Those of the shared lab are stock hosts by default.
const hostsVariable = "HAMGR_TEST_HOSTS"

// shared is the lab of three hosts that most tests use, one after another. A test that fails
// takes it down, and the next one gets a new one. Tests run in the order of their files.
var shared struct {
	*Bed
	user  *testing.T // the test that has it now
	began time.Time  // the test
	dir   string     // of all its files
}

// clients is how many there were: the guest's ledger has an account for each.
var clients uint64

const requestEvery = 15 * time.Millisecond

// awaitLimit is how long a test waits for the cluster to reach a status.
const awaitLimit = 2 * time.Minute

// done returns a command's output. If the command has failed, it prints the output and stops the test.
func done(t *testing.T, text string, err error) string {
	t.Helper()
	if err != nil {
		t.Fatal(text, err)
	}
	return text
}

// order runs a hamgr command once. Use tell for commands that are safe to repeat.
func order(t *testing.T, b *Bed, host string, args ...string) string {
	t.Helper()
	text, err := b.Hamgr(t.Context(), host, args...)
	return done(t, text, err)
}

func tell(t *testing.T, b *Bed, host string, args ...string) string {
	t.Helper()
	text, err := b.Tell(t.Context(), host, args...)
	return done(t, text, err)
}

func powerOff(t *testing.T, b *Bed, host string) {
	t.Helper()
	_, err := b.Host(host).PowerOff()
	must(t, err)
}

func TestMain(m *testing.M) {
	lab.Init()
	status := m.Run()
	endShared()
	os.Exit(status)
}

func endShared() {
	if shared.Bed != nil {
		shared.Down()
		os.RemoveAll(shared.dir)
		shared.Bed = nil
	}
}

// sharedLog tells the test that has the shared lab what the lab does.
type sharedLog struct{}

func (sharedLog) Write(p []byte) (int, error) { return testLog{shared.user}.Write(p) }

type testLog struct{ t *testing.T }

func (l testLog) Write(p []byte) (int, error) {
	l.t.Log(time.Now().Format(time.TimeOnly), strings.TrimSuffix(string(p), "\n"))
	return len(p), nil
}

// longOnKVM lists the tests that start KVM hosts with fewer heartbeats. With the defaults, an idle daemon takes a third
// of such a host's CPU time on a busy machine. The other tests on KVM cover the defaults.
var longOnKVM = []string{"TestDisk", "TestSharedDisk", "TestCPUsAndQueues"}

// use returns the shared lab in a known state: all hosts run and hear each other, h1 to h3
// are the managers, nothing is protected, and nothing is left of an earlier protection. The
// guest g1 may run, on any of the hosts.
func use(t *testing.T) *Bed {
	t.Helper()
	shared.user, shared.began = t, time.Now()
	if shared.Bed == nil {
		dir, err := os.MkdirTemp("", "testbed-")
		must(t, err)
		shared.dir = dir
		kind := cmp.Or(lab.Kind(os.Getenv(hostsVariable)), lab.Stock)
		o := Options{Hosts: 3, Kind: kind, Out: dir, Progress: sharedLog{}, Config: hostEvents, RestoreGuests: true}
		if kind == lab.Stock { // Tests with a lab of their own cover the default delay.
			o.Config += "heartbeat: {reboot_delay: 0s}\n"
		}
		if kind == lab.KVM && slices.Contains(longOnKVM, t.Name()) {
			o.Config += slowHosts
		}
		b, err := Up(context.WithoutCancel(t.Context()), o)
		must(t, err)
		shared.Bed = b
	}
	b := shared.Bed
	t.Cleanup(func() {
		if t.Failed() {
			showLogs(t, b)
			endShared()
		}
	})
	b.restore(t)
	return b
}

// repair starts all hosts and reconnects their networks.
func (b *Bed) repair(t *testing.T) {
	t.Helper()
	for _, name := range b.hosts {
		h := b.Host(name)
		if h.State() == lab.StateOff {
			must(t, h.Start())
		}
		for _, network := range lab.Networks {
			must(t, h.Heal(network))
		}
	}
	for _, name := range b.hosts {
		must(t, b.Host(name).Ready(t.Context()))
	}
	must(t, b.WaitCluster(t.Context()))
}

// restore undoes what the test before has done to the lab, and checks that it is undone.
func (b *Bed) restore(t *testing.T) {
	t.Helper()
	b.repair(t)
	s := await(t, b, "no guest that is being restored", func(s apiv1.Status, _ *apiv1.ProtectionStatus) bool {
		return !slices.ContainsFunc(s.Protections, func(p apiv1.ProtectionStatus) bool { return p.Phase == core.Recovering })
	})
	for _, p := range s.Protections {
		tell(t, b, "h1", "unprotect", p.Domain)
	}
	for _, name := range b.hosts {
		nothingLeft(t, b, name)
	}
	if n := b.copies(t); len(n) > 1 {
		t.Fatalf("g1 is not protected, and there are copies on %v", n)
	}
}

// leftovers lists what hamgr has on a host for a protection: devices, filters and standbys.
const leftovers = `ip -o link | grep -E ": h[hrpviw][0-9a-f]{8}:"
for d in $(ls /sys/class/net); do tc filter show dev $d ingress | grep hamgr; tc qdisc show dev $d clsact; done
virsh list --state-paused --name | grep .
true`

// until repeats try until it succeeds.
func until(t *testing.T, b *Bed, try func() error) {
	t.Helper()
	for end := time.Now().Add(b.patience * check.Patience); ; time.Sleep(50 * time.Millisecond) {
		err := try()
		if err == nil {
			return
		}
		if time.Now().After(end) {
			t.Fatal(err)
		}
	}
}

// nothingLeft waits until a host has no leftovers of a protection. If a script is given, it waits until that script
// prints nothing.
func nothingLeft(t *testing.T, b *Bed, host string, find ...string) {
	t.Helper()
	until(t, b, func() error {
		left, err := b.Run(t.Context(), host, cmp.Or(strings.Join(find, ""), leftovers))
		if err == nil && left != "" {
			err = fmt.Errorf("left on %s: %s", host, left)
		}
		return err
	})
}

// copies are the hosts that have a process of g1.
func (b *Bed) copies(t *testing.T) (hosts []string) {
	t.Helper()
	for _, name := range b.hosts {
		if _, err := b.Host(name).Exec(t.Context(), "pgrep", "-f", qemuG1); err == nil {
			hosts = append(hosts, name)
		}
	}
	return hosts
}

const (
	qemuG1 = "^/usr/bin/qemu-system-x86_64 -name guest=g1"
	agent  = "^/opt/hamgr/bin/hamgr serve"
)

// endGuest ends g1, which is not protected, wherever it is.
func (b *Bed) endGuest(t *testing.T) {
	t.Helper()
	for _, name := range b.hosts {
		onHost(t, b, name, "virsh -q destroy g1; virsh -q undefine g1; true")
	}
}

// running starts g1 on h1 unless it runs already.
func running(t *testing.T) *Bed {
	t.Helper()
	b := use(t)
	if len(b.copies(t)) == 0 {
		b.endGuest(t)
		must(t, b.StartGuest(t.Context(), "h1", 128))
	}
	return b
}

// protectedGuest protects g1 and has a client ask it.
func protectedGuest(t *testing.T, flags ...string) (*Bed, *Client) {
	t.Helper()
	b := running(t)
	return b, protect(t, b, flags...)
}

func protect(t *testing.T, b *Bed, flags ...string) *Client {
	t.Helper()
	c := startClient(t, b)
	tell(t, b, "h1", append([]string{"protect", "g1"}, flags...)...)
	waitAnswers(t, c, 20)
	return c
}

func startClient(t *testing.T, b *Bed) *Client {
	clients++
	return b.StartClient(t.Context(), requestEvery, clients)
}

func showLogs(t *testing.T, b *Bed) {
	for _, h := range b.hosts {
		log, _ := b.DaemonLog(h)
		t.Logf("%s:\n%s", h, log[max(0, len(log)-12000):])
	}
	showConsoles(t, b)
}

// showConsoles logs what g1 has printed, such as a kernel panic. The next QEMU on a host erases that.
func showConsoles(t *testing.T, b *Bed) {
	for _, h := range b.hosts {
		if log, _ := os.ReadFile(filepath.Join(b.Out, "logs", h, "g1-console.log")); len(log) > 0 {
			t.Logf("the console of g1 on %s:\n%s", h, log[max(0, len(log)-12000):])
		}
	}
}

// awake is a host that runs and is on the management network, to be asked.
func (b *Bed) awake(t *testing.T) string {
	t.Helper()
	for _, name := range slices.Backward(b.hosts) {
		h := b.Host(name)
		if h.State() != lab.StateRunning {
			continue
		}
		if on, err := h.Connected("mgmt"); err == nil && on {
			return name
		}
	}
	t.Fatal("no host is left")
	return ""
}

// since are the events of this test.
func (b *Bed) since(t *testing.T) (list []core.Event) {
	t.Helper()
	events, err := b.Events(t.Context(), b.awake(t))
	must(t, err)
	return slices.DeleteFunc(events, func(e core.Event) bool { return b.Time(e.Time).Before(shared.began) })
}

func waitAnswers(t *testing.T, c *Client, more int) {
	t.Helper()
	must(t, c.More(t.Context(), more))
}

// verdict ends the client; nothing may be lost, rolled back or reset.
func verdict(t *testing.T, c *Client) {
	t.Helper()
	if r := c.Stop(); r.TCPReset || r.Lost > 0 || r.RolledBack > 0 || r.Error != "" {
		t.Fatalf("got the client's result %+v, want no reset, loss, rollback or error", r)
	}
}

// protectedAfter waits until g1 is protected in a generation above the given one.
func protectedAfter(t *testing.T, b *Bed, generation uint64) apiv1.ProtectionStatus {
	t.Helper()
	p, err := b.AwaitProtected(t.Context(), b.awake(t), awaitLimit, driver.After(generation), driver.WithStats())
	must(t, err)
	return p
}

// protectedNow is how g1 is protected before a test's failure: a busy machine may have had
// its backup suspected and replaced already.
func protectedNow(t *testing.T, b *Bed) apiv1.ProtectionStatus {
	t.Helper()
	return protectedAfter(t, b, 0)
}

// await waits until a host says so.
func await(t *testing.T, b *Bed, what string, ok func(apiv1.Status, *apiv1.ProtectionStatus) bool) apiv1.Status {
	t.Helper()
	s, err := b.WaitStatus(t.Context(), b.awake(t), awaitLimit, what, ok)
	must(t, err)
	return s
}

func kill(t *testing.T, b *Bed, host, name string) {
	t.Helper()
	signal(t, b, host, "-KILL", name)
}

// signal waits for a process by that name: it may be about to be started again.
func signal(t *testing.T, b *Bed, host, kind, name string) {
	t.Helper()
	until(t, b, func() error {
		_, err := b.Host(host).Exec(t.Context(), "pkill", kind, "-f", name)
		return err
	})
}

func onHost(t *testing.T, b *Bed, host, script string) {
	t.Helper()
	saidOn(t, b, host, script)
}

// awaitOn waits until a shell condition holds on a host.
func awaitOn(t *testing.T, b *Bed, host, condition string) {
	t.Helper()
	onHost(t, b, host, fmt.Sprintf(`n=0; until { %s; } 2>/dev/null; do n=$((n+1)); [ $n -lt %d ] || { echo "this never came"; exit 1; }; sleep 0.1; done`,
		condition, int(600*b.patience)))
}

// saidOn is onHost, and what the script says.
func saidOn(t *testing.T, b *Bed, host, script string) string {
	t.Helper()
	text, err := b.Run(t.Context(), host, script)
	return done(t, text, err)
}

// stays checks that g1 is the same process on the same host. It may have moved if the host
// was not heard: a busy machine does that to hosts that live.
func stays(t *testing.T, b *Bed, host, pid string) {
	t.Helper()
	now, _ := b.Host(host).Exec(t.Context(), "pgrep", "-f", qemuG1)
	if strings.TrimSpace(now) == pid {
		return
	}
	for _, e := range b.since(t) {
		unheard := strings.Contains(e.Cause, "no heartbeat") || strings.Contains(e.Cause, "heartbeats, but")
		if e.Kind == core.FailOver && e.Node == host && unheard {
			t.Logf("g1 moved, as the machine is busy: %s", e.Cause)
			return
		}
	}
	t.Errorf("g1 was process %s on %s, and is %q there", pid, host, now)
}

// qemu is the process of g1 on a host.
func qemu(t *testing.T, b *Bed, host string) string {
	t.Helper()
	pid, err := b.Host(host).Exec(t.Context(), "pgrep", "-f", qemuG1)
	return strings.TrimSpace(done(t, pid, err))
}

func awaitAlarm(t *testing.T, b *Bed, kind string) {
	t.Helper()
	until(t, b, func() error {
		list, err := b.Alarms()
		if !slices.ContainsFunc(list, func(a Alarm) bool { return a.Event.Type == kind && a.Received.After(shared.began) }) {
			return cmp.Or(err, fmt.Errorf("no alarm %s: %+v", kind, list))
		}
		return nil
	})
}
