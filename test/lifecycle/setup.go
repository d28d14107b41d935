package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/testbed"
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
END
` + acceptScript

// acceptScript gives a host the setting for guests without an agent, unless its hamgr is too old for that.
const acceptScript = `sed -i /^accept:/d /etc/hamgr/hamgr.yaml
if hamgr protect --help | grep -q -e --accept; then printf '` + testbed.AcceptRisks + `' >> /etc/hamgr/hamgr.yaml; fi`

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
	binds := []lab.Bind{
		{From: packageDir, To: "/opt/hamgr/package"}, {From: filepath.Dir(previous.Program), To: previousDir},
	}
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
		// A loop device that was set aside would stay read-only for its next user. This fails for the other files.
		_ = unix.IoctlSetPointerInt(int(f.Fd()), unix.BLKROSET, 0)
		f.Close()
	}
}

func (c *cluster) setUp(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, setupLimit+2*c.large.Allowance())
	defer cancel()
	if err := c.onAllHosts(ctx,
		installScript+"\n"+testbed.PoolScript(volumePool)+"\n"+testbed.PoolScript(filePool)); err != nil {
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
