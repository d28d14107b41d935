package main

import (
	"cmp"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/member"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/identity"
	"github.com/hamgr/hamgr/hamgr/serve"
	"github.com/hamgr/hamgr/hamgr/serve/host"
	"github.com/hamgr/hamgr/internal/logs"
	"github.com/hamgr/hamgr/internal/safepath"
)

func (a *app) serve() *cobra.Command {
	var path, managers string
	var check bool
	var flags config.Config
	c := &cobra.Command{
		Use: "serve", Short: "Run the hamgr daemon", Args: cobra.NoArgs,
		Example: "  hamgr serve\n  hamgr serve --check\n  hamgr serve --node h1 --addr 10.0.0.1 \\\n" +
			"    --managers h1=10.0.0.1,h2=10.0.0.2,h3=10.0.0.3",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if cmd.Flags().Changed("socket") {
				flags.Socket = a.Socket
			}
			if check {
				return a.checkSettings(path, flags.Identity)
			}
			var last config.Config // for rescueGuests, which must not use a file that a reload has rejected
			load := func(path string) (config.Config, error) {
				cfg, err := configuration(path, managers, flags)
				if last.Live == nil {
					last = cfg
				}
				return cfg, err
			}
			dataDir := cmp.Or(flags.DataDir, config.Default().DataDir)
			if err := safepath.RefusePlanted(dataDir); err != nil { // config.Run may load settings from there.
				return fmt.Errorf("--data: %w", err)
			}
			err := config.Run(cmd.Context(), path, dataDir, load, func(cfg config.Config) error {
				last = cfg
				logs.RedirectGlobals(serve.Log(cfg))
				if cfg.Witness {
					return serve.Run(cmd.Context(), cfg, a.Version(), serve.Witness{})
				}
				service := host.Service{Restarts: watchForRestart(), HostStops: systemIsStopping}
				return exitInTime(cmd.Context(), systemIsStopping, func() error {
					return service.Run(cmd.Context(), cfg, a.Version())
				})
			})
			return rescueGuests(cmd.Context(), last, err)
		},
	}
	f := c.Flags()
	f.StringVar(&path, "config", config.DefaultPath, "configuration file; flags override it")
	f.BoolVar(&check, "check", false, "only validate the configuration file")
	f.StringVar(&flags.Node, "node", "", "name of this node (default: the hostname)")
	f.StringVar(&flags.Addr, "addr", "", "IP address at which the other nodes reach this node")
	f.StringVar(&flags.Second, "second-addr", "", "this node's address on a second, independent network, which replaces the management network while that is down")
	f.StringVar(&managers, "managers", "", "initial managers of a new cluster, as name=address,name=address; must be the same on every node")
	f.StringVar(&flags.DataDir, "data", "", "directory for the Raft log (default /var/lib/hamgr)")
	f.StringVar(&flags.Identity, "identity", "", "directory of the certificate and key of this node (default /var/lib/hamgr/identity)")
	f.StringVar(&flags.LibvirtURI, "libvirt", "", "libvirt connection (default qemu:///system)")
	f.StringVar(&flags.MemoryDir, "memory-dir", "", "tmpfs directory for replicas' memory other than main RAM (default /dev/shm/hamgr)")
	f.StringVar(&flags.DiskDir, "disk-dir", "", "directory for the disks of replicas, and of guests that have failed over to this host (default /var/lib/hamgr/disks)")
	f.StringVar(&flags.InspectorURL, "inspector", "", "URL of an OPNFV Doctor inspector that receives events")
	f.StringVar(&flags.LogLevel, "log-level", "", member.LogLevelUsage)
	f.StringVar(&flags.Trace, "trace", "", "file that records the timing of each checkpoint, for troubleshooting (default: none)")
	return c
}

// checkSettings implements hamgr serve --check. A host that is not a node yet learns its address and the managers when
// it joins, so its file need not contain them.
func (a *app) checkSettings(path, identityDir string) error {
	cfg, err := config.Load(path, identityDir)
	if err != nil {
		return err
	}
	warnings := cfg.Warnings().Texts()
	if !identity.Exists(cfg.Identity) && cfg.Addr == "" && len(cfg.Managers) == 0 {
		cfg.Addr = "192.0.2.1"
		cfg.Managers = map[string]string{cfg.Node: cfg.Addr}
	}
	if err := cfg.Validate(); err != nil {
		return err
	}
	result := map[string]any{"file": path, "valid": true}
	if len(warnings) > 0 {
		result["warnings"] = warnings
	}
	for _, warning := range warnings {
		fmt.Fprintln(a.ErrOut, "warning:", warning)
	}
	return a.Printf(result, "The configuration in %s is valid.\n", path)
}

// configuration is the file with what was given on the command line over it.
func configuration(path, managers string, flags config.Config) (config.Config, error) {
	cfg, err := config.Load(path, flags.Identity)
	if err != nil {
		return cfg, err
	}
	cfg.Node = cmp.Or(flags.Node, cfg.Node)
	cfg.Addr = cmp.Or(flags.Addr, cfg.Addr)
	cfg.Second = cmp.Or(flags.Second, cfg.Second)
	cfg.DataDir = cmp.Or(flags.DataDir, cfg.DataDir)
	cfg.Socket = cmp.Or(flags.Socket, cfg.Socket)
	cfg.LibvirtURI = cmp.Or(flags.LibvirtURI, cfg.LibvirtURI)
	cfg.MemoryDir = cmp.Or(flags.MemoryDir, cfg.MemoryDir)
	cfg.DiskDir = cmp.Or(flags.DiskDir, cfg.DiskDir)
	cfg.InspectorURL = cmp.Or(flags.InspectorURL, cfg.InspectorURL)
	cfg.LogLevel = cmp.Or(flags.LogLevel, cfg.LogLevel)
	cfg.Trace = cmp.Or(flags.Trace, cfg.Trace)
	if managers != "" {
		if cfg.Managers, err = config.ParseManagers(managers); err != nil {
			return cfg, apiv1.Failure(apiv1.CodeBadRequest, "use --managers h1=10.0.0.1,h2=10.0.0.2,h3=10.0.0.3", "%v", err)
		}
	}
	return cfg, cfg.Validate()
}
