package member

import (
	"cmp"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/config"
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
