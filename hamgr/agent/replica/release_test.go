package replica

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/hamgr/hamgr/bufferqdisc/input"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/test/check"
)

var randomSeed = flag.Uint64("seed", 1, "the seed of TestEndedSessionLeavesNothing")

// life lists the steps of a session. After a failure of the primary, a step may fail.
var life = []struct {
	name string
	take func(*cluster) error
}{
	{"hello", (*cluster).sendHello},
	{"disk write", (*cluster).sendDisk},
	{"layout", (*cluster).sendLayout},
	{"first copy", (*cluster).sendPages},
	{"first commit", func(c *cluster) error {
		_, err := c.sendCheckpoint()
		return errors.Join(err, c.propose(core.Synced))
	}},
	{"new definition", func(c *cluster) error {
		_, err := c.Follow(c.t.Context(), "g1", apiv1.GuestChange{Generation: c.hello.Generation, XML: guestXML})
		return err
	}},
	{"verification", func(c *cluster) (err error) {
		if len(c.hello.Disks) > 0 {
			_, err = c.Checksums(c.t.Context(), "g1", apiv1.ChecksumRequest{Generation: c.hello.Generation, Count: 1})
		}
		return err
	}},
	{"snapshot", func(c *cluster) (err error) {
		if len(c.hello.Disks) > 0 {
			_, err = c.Snapshot(c.guest())
		}
		return err
	}},
	{"open epoch", (*cluster).sendDisk},
	{"second commit", func(c *cluster) error { _, err := c.sendCheckpoint(); return err }},
	{"hang-up", func(c *cluster) error { return c.conn.Close() }},
}

// endings lists what can end a session. The managers refuse a failover before the first commit.
var endings = []struct {
	name string
	end  func(*cluster)
}{
	{"given up", func(c *cluster) { c.propose(core.GoSolo) }},
	{"unprotected", func(c *cluster) { c.propose(core.Unprotect) }},
	{"connection lost", func(c *cluster) { c.conn.Close() }},
	{"corrupt stream", func(c *cluster) { c.conn.Write([]byte(strings.Repeat("\xff", 64))) }},
	{"standby killed", func(c *cluster) {
		for _, q := range c.processes() {
			q.kill()
		}
	}},
	{"daemon stopped", func(c *cluster) { c.shutDown() }},
	{"failover", func(c *cluster) { c.propose(core.FailOver) }},
	{"failed restore", func(c *cluster) {
		c.activate = func(context.Context) error { return errRejected }
		c.propose(core.FailOver)
	}},
}

// propose applies a command about the session's generation, which the managers may refuse.
func (c *cluster) propose(kind core.Kind) error {
	err := c.Apply(core.Command{Kind: kind, Domain: "g1", Generation: c.hello.Generation})
	c.reconcile()
	return err
}

// TestEndedSessionLeavesNothing ends a session in every way, both during and after each step of its life. The seed
// chooses the moment within the step, and whether the guest has a disk.
func TestEndedSessionLeavesNothing(t *testing.T) {
	check.NeedRoot(t)
	if !inOwnNetwork(t) {
		return
	}

	acquired, encrypts := []string{"process"}, input.ProbeESP() == nil
	if encrypts { // TestOnADistributionsKernel covers this on a machine whose kernel has no ESP.
		acquired = append(acquired, "IPsec state", "IPsec policy")
	}
	defer debug.SetGCPercent(debug.SetGCPercent(-1)) // A finalizer would close a forgotten file.

	random := rand.New(rand.NewPCG(*randomSeed, 0))
	for last, step := range life {
		for _, ending := range endings {
			for _, when := range []string{"during", "after"} {
				withDisk, delay := random.IntN(4) > 0, time.Duration(random.Int64N(int64(2*time.Millisecond)))
				name := fmt.Sprintf("%s %s %s", ending.name, when, step.name)
				ok := t.Run(name, func(t *testing.T) {
					c := newCluster(t, withDisk)
					c.hello.InputNICs, c.node.EncryptInput, c.node.Port = 1, encrypts, 4500
					before := c.resources()
					c.dial()
					for _, earlier := range life[:last] {
						must(t, earlier.take(c))
					}

					taken := make(chan error, 1)
					if when == "during" {
						go func() { taken <- step.take(c) }()
						time.Sleep(delay)
					} else {
						must(t, step.take(c))
						close(taken)
						c.wantResources(acquired...)
					}

					ending.end(c)
					check.Receive(t, taken, "the step ends")
					c.finish()
					c.wantNoMoreThan(before)
				})
				if !ok {
					t.Fatalf("the seed was %d", *randomSeed) // Later cases would find what this one has left.
				}
				debug.FreeOSMemory()
			}
		}
	}
}

// finish lets the managers give up a replica that is still waiting, and shuts down a guest that was restored.
func (c *cluster) finish() {
	c.hangUp()
	c.propose(core.GoSolo)
	check.Until(c.t, "the restore ends", func() bool { return c.guest().Phase != core.Recovering || c.guest().Primary != "h2" })
	if tap, err := netlink.LinkByName("tap0"); err == nil { // Nobody reads it, so the replay would wait for a minute.
		_ = netlink.LinkDel(tap) // The release may have been faster.
	}
	c.reconcile()
	c.awaitState(empty)
	if c.guest().Primary != "h2" {
		return
	}
	guest := c.processes()[0]
	if wait.IsClosed(guest.exited) {
		c.t.Error("the release has terminated the restored guest")
	}
	guest.kill()
}

// resources lists what this process holds, and what it has left in the kernel. Each item starts with its kind.
func (c *cluster) resources() (list []string) {
	descriptors, _ := filepath.Glob("/proc/self/fd/*")
	for _, fd := range descriptors {
		if target, err := os.Readlink(fd); err == nil {
			list = append(list, "descriptor "+target)
		}
	}

	mappings, err := os.ReadFile("/proc/self/maps")
	must(c.t, err)
	for line := range strings.Lines(string(mappings)) {
		if fields := strings.Fields(line); strings.HasSuffix(fields[1], "s") || strings.Contains(line, guestRAM) {
			list = append(list, "mapping "+line)
		}
	}

	files, _ := filepath.Glob(c.node.MemoryDir + "/*/*")
	for _, file := range files {
		list = append(list, "memory file "+file)
	}

	for _, q := range c.processes() {
		if !wait.IsClosed(q.exited) {
			list = append(list, fmt.Sprint("process ", q.process.Pid))
		}
	}

	states, err := netlink.XfrmStateList(netlink.FAMILY_ALL)
	must(c.t, err)
	for _, s := range states {
		list = append(list, fmt.Sprint("IPsec state ", s.Spi))
	}

	policies, err := netlink.XfrmPolicyList(netlink.FAMILY_ALL)
	must(c.t, err)
	for _, p := range policies {
		list = append(list, fmt.Sprint("IPsec policy ", p.DstPort))
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	for name := range c.slots {
		list = append(list, "slot "+name)
	}
	return list
}

// wantResources makes sure that the session has acquired what the test is about.
func (c *cluster) wantResources(kinds ...string) {
	c.t.Helper()
	list := c.resources()
	for _, kind := range kinds {
		if !slices.ContainsFunc(list, func(item string) bool { return strings.HasPrefix(item, kind) }) {
			c.t.Fatalf("got the resources %q, want one of the kind %q", list, kind)
		}
	}
}

func (c *cluster) wantNoMoreThan(before []string) {
	c.t.Helper()
	var left []string
	if !wait.Within(c.t.Context(), check.Patience, time.Millisecond, func() bool {
		left = slices.DeleteFunc(c.resources(), func(item string) bool { return slices.Contains(before, item) })
		return len(left) == 0
	}) {
		c.t.Errorf("got %q after the session, want nothing", left)
	}
}

// inOwnNetwork runs the test in a child process with its own network namespace, and returns true only in that child.
func inOwnNetwork(t *testing.T) bool {
	const variable = "HAMGR_TEST_OWN_NETWORK"
	if os.Getenv(variable) != "" {
		lo, err := netlink.LinkByName("lo")
		must(t, err)
		must(t, netlink.LinkSetUp(lo))
		return true
	}
	child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$", fmt.Sprint("-seed=", *randomSeed))
	child.Env = append(os.Environ(), variable+"=1")
	child.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL}
	if output, err := child.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, output)
	}
	return false
}
