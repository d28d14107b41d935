package main

import (
	"context"
	"log/slog"
	"os"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/netcheck"
)

const (
	// libvirtTimeout allows for a libvirt daemon that is started on demand.
	libvirtTimeout   = 10 * time.Second
	preflightTimeout = time.Minute
)

// preflight checks this host's requirements without a running daemon.
func preflight(ctx context.Context) ([]apiv1.CheckResult, error) {
	if os.Geteuid() != 0 {
		return nil, apiv1.Failure(apiv1.CodeForbidden, "use sudo",
			"permission denied: checking this host requires root")
	}
	cfg, err := config.Load(config.DefaultPath, "")
	if err != nil {
		return nil, err
	}

	connect, cancel := context.WithTimeout(ctx, libvirtTimeout)
	defer cancel()
	libvirt, err := virt.Open(connect, cfg.LibvirtURI)
	if err != nil {
		advice := "install and start libvirtd, then run hamgr check again for the remaining checks"
		return []apiv1.CheckResult{{Name: "libvirt", Detail: err.Error(), Advice: advice}}, ctx.Err()
	}
	defer libvirt.Close()

	ctx, cancel = context.WithTimeout(ctx, preflightTimeout)
	defer cancel()
	results := agent.Preflight(ctx, node.Config{
		Name: cfg.Node, MemoryDir: cfg.MemoryDir, DiskDir: cfg.DiskDir, EncryptInput: cfg.EncryptInput,
		Log: slog.Default(),
	}, libvirt)
	for _, w := range cfg.Warnings() {
		results = append(results, apiv1.CheckResult{Name: "configuration", OK: true, Detail: w.Message, Advice: w.Advice})
	}
	return append(results, netcheck.CheckBonds(cfg.Addr, cfg.Heartbeat)...), nil
}
