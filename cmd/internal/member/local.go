package member

import (
	"cmp"
	"context"
	"net/netip"
	"os"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/identity"
	"github.com/hamgr/hamgr/hamgr/netcheck"
	"github.com/hamgr/hamgr/hamgr/serve"
)

// Local holds the flags of commands that use this machine's files. Add defines --config, --addr and --identity.
type Local struct {
	Path     string // the configuration file
	Node     string // set by the commands that define --node
	Addr     string
	Identity string // the directory with the node's certificate and key
	DataDir  string // set by the commands that define --data
	noStart  bool

	failedChecks []apiv1.CheckResult // found by Start
}

// Add defines the common flags on c.
func (l *Local) Add(c *cobra.Command) {
	f := c.Flags()
	f.StringVar(&l.Path, "config", config.DefaultPath, "configuration file")
	f.StringVar(&l.Addr, "addr", "", "IP address at which the other nodes reach this node (default: as configured)")
	f.StringVar(&l.Identity, "identity", "",
		"directory of the certificate and key of this node (default /var/lib/hamgr/identity)")
}

// Configuration loads the configuration file, and overrides its settings with the flags.
func (l *Local) Configuration() (config.Config, error) {
	cfg, err := config.Load(l.Path, l.Identity)
	cfg.Node = cmp.Or(l.Node, cfg.Node)
	cfg.Addr = cmp.Or(l.Addr, cfg.Addr)
	cfg.DataDir = cmp.Or(l.DataDir, cfg.DataDir)
	return cfg, err
}

// Address returns the address at which the other nodes will reach this one. It must be a permanent address of this
// host. Names are not accepted, because DNS can be down during a failover. If no address is configured, the result is
// the source address of the route to node (host:port), or the host's only address if node is empty.
func Address(ctx context.Context, cfg config.Config, node string) (addr netip.Addr, err error) {
	switch {
	case cfg.Addr == "" && node == "":
		addr, err = netcheck.OnlyAddress()
	case cfg.Addr == "":
		addr, err = netcheck.AddressTo(ctx, node)
	default:
		if addr, err = netip.ParseAddr(cfg.Addr); err != nil || addr.IsUnspecified() || addr.IsMulticast() {
			return addr, apiv1.Failure(apiv1.CodeBadRequest, "pass an address, such as --addr 10.0.0.1",
				"%q is not the IP address of a host", cfg.Addr)
		}
		err = netcheck.CheckAddress(addr)
	}
	if err != nil {
		return addr, apiv1.Failure(apiv1.CodeBadRequest,
			"pass --addr with a permanent address of this host that the other hosts can reach", "%v", err)
	}
	return addr, nil
}

// CheckNotMember returns an error if this machine is a node of a cluster, or still has the Raft log of one.
func CheckNotMember(cfg config.Config) error {
	raftDir := serve.RaftDir(cfg.DataDir)
	if identity.Exists(cfg.Identity) {
		return apiv1.Failure(apiv1.CodeConflict,
			"to join another cluster, stop hamgr and remove "+cfg.Identity+" and "+raftDir,
			"this host is already part of a cluster")
	}
	if _, err := os.Stat(raftDir); err == nil {
		return apiv1.Failure(apiv1.CodeConflict,
			"remove "+raftDir+"; to keep its protection policies, first run hamgr state save --data "+
				cfg.DataDir+" FILE",
			"this host still has the Raft log of an earlier cluster")
	}
	return nil
}
