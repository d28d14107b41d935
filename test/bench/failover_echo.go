package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/testbed"
)

// roundsPerReturn keeps the run short, because each sample of a manager's return includes its absence.
const roundsPerReturn = 3

// echoGuest only answers pings.
var echoGuest = image.Guest{Name: "echo", Echo: true, MemoryMiB: image.EchoMiB, MAC: "52:54:00:78:01:6e"}

const (
	echoAddr = "10.78.0.110"
	echoDisk = "/var/lib/libvirt/images/echo.raw"
	// startEcho adds a video card and a disk, so that a failover has the same steps as that of an ordinary guest.
	startEcho = `sed "s|</devices>|<video><model type='vga'/></video><disk type='file'><driver type='raw'/>` +
		`<source file='` + echoDisk + `'/><target dev='vda'/></disk>&|" /opt/hamgr/guest/echo.xml >/tmp/echo.xml && ` +
		`virsh -q define /tmp/echo.xml && virsh -q start echo`
)

func echoOutages(ctx context.Context, r *run, measured timings) error {
	p, err := r.lab(ctx, "", testbed.Options{Programs: []string{outageTool}})
	if err != nil {
		return err
	}
	defer p.Down()
	g := watchedGuest{p, echoGuest.Name, []string{"ping", echoAddr}}
	if err := g.bootEcho(ctx); err != nil {
		return fmt.Errorf("start the guest: %w", err)
	}

	if err := g.compareWithMigrations(ctx, measured); err != nil {
		return err
	}
	for round := 0; round < *outageRounds; round += roundsPerReturn {
		before, err := g.protectedAgain(ctx, "h1", 0)
		if err != nil {
			return err
		}
		if err := g.restartThirdManager(ctx, before); err != nil {
			return fmt.Errorf("restart a manager: %w", err)
		}
		o, err := g.failHost(ctx, before, quietTime)
		if err != nil {
			return fmt.Errorf("fail over after a manager's return: %w", err)
		}
		measured.add(resumeAfterReturn, o.detect+o.restore)
	}
	return nil
}

func (p *guestLab) bootEcho(ctx context.Context) error {
	err := image.BuildQuickEcho(ctx, filepath.Join(p.Out, "guest"))
	if err := errors.Join(err, p.WriteDomain(echoGuest)); err != nil {
		return err
	}
	for _, host := range migrationHosts { // The guest never uses its disk, so a migration need not copy it.
		if _, err := p.Host(host).Exec(ctx, "truncate", "-s", "16M", echoDisk); err != nil {
			return err
		}
	}
	if _, err := p.Run(ctx, "h1", startEcho); err != nil {
		return err
	}
	return p.WaitPing(ctx, echoAddr)
}

// absence is how long a manager stays away. By then, Raft's own backoff would have reached its maximum.
const absence = 22 * time.Second

// restartThirdManager turns the host without the guest and its replica off for a while, and returns once it is back.
func (p *guestLab) restartThirdManager(ctx context.Context, g apiv1.ProtectionStatus) error {
	third := p.Nodes()[slices.IndexFunc(p.Nodes(), func(h string) bool { return h != g.Primary && h != g.Backup })]
	if _, err := p.Host(third).PowerOff(); err != nil {
		return err
	}
	if err := wait.Sleep(ctx, absence); err != nil {
		return err
	}

	if err := p.Host(third).Start(); err != nil {
		return err
	}
	return p.awaitAllAlive(ctx, g.Backup) // The returned host would respond only after it has caught up.
}
