package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/testbed"
)

const (
	hostCount = 4    // One host is not a manager, and the cluster has a choice of backup hosts after a failure.
	witness   = "h3" // with the option pair
	// shareDir is visible on all hosts.
	shareDir  = testbed.SharedStorage
	stateFile = shareDir + "/state.json"
	backupDir = shareDir + "/backups"
	// The storage pools have file systems of their own.
	volumePool, filePool = "ssd", "hdd"
	// previousDir has the hamgr to which a host is downgraded.
	previousDir = "/opt/hamgr/previous"
)

// installScript installs what the package would. The timeouts are long, because the model expects no failover that the
// test has not caused, even on a busy machine.
const installScript = `ln -s /opt/hamgr/bin/hamgr /usr/bin/hamgr
mkdir -p /etc/hamgr /etc/systemd/system/hamgr.service.d ` + backupDir + `
install -d -m 711 /var/lib/hamgr
cp /opt/hamgr/package/hamgr.service /etc/systemd/system/
cat > /etc/systemd/system/hamgr.service.d/log.conf <<END
[Service]
StandardOutput=append:/var/log/lab/hamgr.log
END
cat > /etc/hamgr/hamgr.yaml <<END
encrypt_input: false
heartbeat: {interval: 100ms, timeout: 2s, restart_grace: 20s}
election_timeout: 1s
END`

// cluster is the lab, and the model of its guests.
type cluster struct {
	options
	bed    *testbed.Bed
	guests []*guest
	log    *log.Logger // the transcript of all commands
	files  []*os.File  // open until the hosts are down

	footprints testbed.Footprints // before the first protection
	alone      bool               // one of two hosts is out of service
	downgraded bool               // an older release may have put copies into disk_dir, or have left files in a pool
}

func startHosts(ctx context.Context, o options) (*cluster, error) {
	packageDir, err := filepath.Abs("cmd/hamgr/package")
	if err != nil {
		return nil, err
	}
	built, err := testbed.BuildCommit(ctx, o.commit)
	if err != nil {
		return nil, err
	}
	previous, err := testbed.BuildCommit(ctx, o.previous)
	if err != nil {
		return nil, err
	}
	binds := []lab.Bind{{From: packageDir, To: "/opt/hamgr/package"}, {From: filepath.Dir(previous.Program), To: previousDir}}
	bed, err := testbed.Up(ctx, testbed.Options{
		Hosts: o.nodeCount(), Kind: lab.Stock, Debian: true, Empty: true, Out: o.out, Progress: io.Discard,
		Binds: binds, Program: built.Program,
		Volumes: []lab.Volume{testbed.PoolVolume(volumePool, 2<<30), testbed.PoolVolume(filePool, 2<<30)},
	})
	if err != nil {
		return nil, err
	}
	transcript, err := os.Create(filepath.Join(o.out, "transcript.log"))
	if err != nil {
		bed.Down()
		return nil, err
	}
	return &cluster{
		options: o, bed: bed, guests: o.randomGuests(), files: []*os.File{transcript},
		log: log.New(transcript, "", log.Lmicroseconds|log.LUTC),
	}, nil
}

func (c *cluster) close() {
	c.bed.Down()
	for _, f := range c.files {
		f.Close()
	}
}

func (c *cluster) setUp(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, setupLimit+2*c.large.Allowance())
	defer cancel()
	if err := c.onAllHosts(ctx, installScript+"\n"+testbed.PoolScript(volumePool)+"\n"+testbed.PoolScript(filePool)); err != nil {
		return err
	}
	for _, g := range c.guests {
		fmt.Printf("%s: %s mode, disks %q, UEFI %t\n", g.name, g.mode, g.disks, g.uefi)
		if g.large {
			fmt.Printf("%s: %v\n", g.name, c.large)
		}
		if err := c.create(ctx, g); err != nil {
			return err
		}
	}
	return inOrder(
		func() error { return c.form(ctx, "h1") },
		func() error { return c.eachGuest(ctx, c.checkData) },
		func() (err error) { c.footprints, err = c.bed.Footprints(); return err },
		func() error { return c.eachGuest(ctx, c.protect) },
		func() error { return c.saveState(ctx) },
		func() error { return c.settle(ctx) },
	)
}

// output runs a shell script on a host, and returns its standard output.
func (c *cluster) output(ctx context.Context, host, script string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, c.patience)
	defer cancel()
	return c.bed.Output(ctx, host, script)
}

// sh runs a shell script on a host, and records it in the transcript.
func (c *cluster) sh(ctx context.Context, host, format string, args ...any) error {
	script := fmt.Sprintf(format, args...)
	c.log.Printf("%s$ %s", host, script)
	text, err := c.output(ctx, host, "exec 2>&1; "+script)
	c.log.Printf("%s: %s", host, text)
	return err
}

// query runs a hamgr command on a host, and decodes its JSON output, even if the command fails.
func query[T any](ctx context.Context, c *cluster, host string, args ...string) (result T, err error) {
	text, err := c.output(ctx, host, "exec hamgr -o json "+strings.Join(args, " "))
	err = cmp.Or(err, json.Unmarshal([]byte(text), &result))
	return result, err
}

// api returns a client of a host's daemon, for requests that are too frequent to start a command for each.
func (c *cluster) api(host string) *client.Client {
	return client.NewSocketClient(fmt.Sprintf("/proc/%d/root/run/hamgr/hamgr.sock", c.bed.Host(host).Pid()))
}

// eventually repeats a check until it passes, and returns its last error if the time runs out.
func (c *cluster) eventually(ctx context.Context, check func() error) (err error) {
	reported := ""
	wait.Within(ctx, c.patience, 300*time.Millisecond, func() bool {
		if err = check(); err != nil && err.Error() != reported {
			reported = err.Error()
			c.log.Print("waiting: ", reported)
		}
		return err == nil
	})
	return err
}

// inOrder calls functions until one fails.
func inOrder(calls ...func() error) error {
	for _, call := range calls {
		if err := call(); err != nil {
			return err
		}
	}
	return nil
}

func inParallel[T any](list []T, call func(T) error) error {
	errs := make([]error, len(list))
	var calls sync.WaitGroup
	for i, item := range list {
		calls.Go(func() { errs[i] = call(item) })
	}
	calls.Wait()
	return errors.Join(errs...)
}

func (c *cluster) eachGuest(ctx context.Context, call func(context.Context, *guest) error) error {
	return inParallel(c.guests, func(g *guest) error {
		if err := call(ctx, g); err != nil {
			return fmt.Errorf("%s: %w", g.name, err)
		}
		return nil
	})
}

func (c *cluster) onAllHosts(ctx context.Context, script string) error {
	return inParallel(c.bed.Nodes(), func(host string) error { return c.sh(ctx, host, "%s", script) })
}

func (o options) nodeCount() int { return map[bool]int{false: hostCount, true: 3}[o.pair] }

// hosts lists the nodes that can run guests.
func (o options) hosts() []string {
	return []string{"h1", "h2", "h3", "h4"}[:map[bool]int{false: hostCount, true: 2}[o.pair]]
}

// hostsExcept lists the running hosts, apart from the given ones.
func (c *cluster) hostsExcept(hosts ...string) []string {
	return slices.DeleteFunc(c.hosts(), func(h string) bool {
		return slices.Contains(hosts, h) || c.bed.Host(h).State() != lab.StateRunning
	})
}

func (c *cluster) anyHost() string { return c.hostsExcept()[0] }

// hostOf returns a host with one of the roles.
func (c *cluster) hostOf(g *guest, role string) string {
	switch role {
	case "primary":
		return g.host
	case "backup":
		return g.backup
	}
	others := c.hostsExcept(g.host, g.backup)
	if len(others) == 0 {
		return g.backup
	}
	return others[g.records%len(others)]
}

func (c *cluster) placement() string {
	var list []string
	for _, g := range c.guests {
		list = append(list, fmt.Sprintf("%s %s -> %s (%s)", g.name, g.host, g.backup, g.mode))
	}
	return strings.Join(list, ", ")
}

// recordState adds to the transcript what an operator would look at after a failure.
func (c *cluster) recordState(ctx context.Context) {
	_ = c.sh(ctx, c.anyHost(), "set +e; hamgr status; hamgr node list; hamgr alarm list; hamgr events | tail -n 30")
	for _, g := range c.guests {
		_ = c.sh(ctx, c.anyHost(), "hamgr disks %s", g.name)
	}
}
