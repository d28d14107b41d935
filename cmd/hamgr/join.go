package main

import (
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	clustercmd "github.com/hamgr/hamgr/cmd/internal/command/cluster"
	"github.com/hamgr/hamgr/cmd/internal/member"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/identity"
)

func (a *app) cluster() *cobra.Command {
	var l member.Local
	var hosts int
	begin := &cobra.Command{
		Use: "init", Short: "Create a cluster with this host as its first node", Args: cobra.NoArgs,
		Long: `Create the cluster's certificate authority (CA), start the service, and print a join command for the
other hosts. With -o json, no token is created unless you pass --hosts.`,
		Example: "  hamgr cluster init\n  hamgr cluster init --addr 10.0.0.1 --hosts 4",
		RunE: func(cmd *cobra.Command, _ []string) error {
			cfg, err := l.Configuration()
			if err != nil {
				return err
			}
			addr, err := member.Address(cmd.Context(), cfg, "")
			if err != nil {
				return err
			}
			if err := config.CheckName(cfg.Node); err != nil {
				return apiv1.Failure(apiv1.CodeBadRequest, "pass a name, such as --node h1", "%v", err)
			}
			if err := checkHosts(hosts); err != nil {
				return err
			}
			if err := member.CheckNotMember(cfg); err != nil {
				return err
			}
			known := config.Known{Node: cfg.Node, Addr: addr.String(), Cluster: cfg.Cluster, Managers: map[string]string{cfg.Node: addr.String()}, Port: cfg.Port}
			authority, err := identity.NewAuthority(cfg.Cluster)
			if err == nil {
				err = identity.MakeDir(cfg.Identity)
			}
			if err == nil {
				err = config.WriteKnown(cfg.Identity, known)
			}
			if err == nil {
				err = authority.Save(cfg.Identity)
			}
			if err == nil {
				err = authority.Enroll(cfg.Identity, cfg.Node, addr)
			}
			if err != nil {
				return err
			}
			if a.JSON() && !cmd.Flags().Changed("hosts") { // a script would leave a secret in its log
				hosts = 0
			}
			cfg.Addr = addr.String()
			return a.begun(cmd, l, cfg, hosts)
		},
	}
	l.Add(begin)
	l.AddNoStartFlag(begin)
	begin.Flags().IntVar(&hosts, "hosts", 2, "number of hosts that can join with the printed token")
	begin.Flags().StringVar(&l.Node, "node", "", "name of this node (default: the hostname)")
	return command.Group(&cobra.Command{Use: "cluster", Short: "Create a cluster, or recover it after losing its quorum"}, begin, a.recoverCluster())
}

func checkHosts(n int) error {
	if n < 0 || n > 1000 {
		return apiv1.Failure(apiv1.CodeBadRequest, "", "invalid --hosts %d: a token is for at most 1000 hosts", n)
	}
	return nil
}

// begun starts the first node, and invites the others.
func (a *app) begun(cmd *cobra.Command, l member.Local, cfg config.Config, hosts int) error {
	result, next := map[string]string{"node": cfg.Node}, "  invite others:  hamgr token create NAME\n"
	if hosts > 0 {
		t, err := identity.InviteSeveral(cfg.Identity, cfg.HeartbeatAddr(cfg.Addr), hosts, defaultTokenTTL)
		if err != nil {
			return err
		}
		result["token"], next = t.String(), fmt.Sprintf("Next, within an hour, run this on %d other hosts:\n  hamgr join %s\n", hosts, t)
	}
	if _, todo := l.Start(cmd.Context(), cfg); todo != "" {
		next = "  start it:       " + todo + "\n" + next
	}
	l.WarnOfFailedChecks(a.ErrOut)
	fmt.Fprint(a.ErrOut, member.SecondAddressAdvice(cfg, cfg.Addr))
	return a.Printf(result, "%s is the first node of cluster %s, at %s.\n%s", cfg.Node, cfg.Cluster, cfg.Addr, next)
}

func (a *app) recoverCluster() *cobra.Command {
	var q apiv1.RecoverRequest
	c := &cobra.Command{
		Use: "recover", Short: "Recover a cluster that has permanently lost its quorum", Args: cobra.NoArgs,
		Long: `Continue without managers that are permanently lost. Run this on a surviving manager, and name every host
that is down. Power those hosts off, and never start them with their old data, which would cause a split brain.

Guests fail over to the remaining hosts. Keep hamgr running there, because stopping it discards their replicas.`,
		Example: "  hamgr cluster recover --without h1,h3",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := command.Confirm(cmd, "The named hosts must never start again with their old data."); err != nil {
				return err
			}
			var m apiv1.Managers
			if err := a.Client().Do(cmd.Context(), http.MethodPost, "/v1/recover", q, &m); err != nil {
				return err
			}
			return clustercmd.PrintManagers(a.App, m, "The cluster continues without "+strings.Join(q.Without, " and "))
		},
	}
	c.Flags().StringSliceVar(&q.Without, "without", nil, "comma-separated hosts that are permanently lost")
	_ = c.RegisterFlagCompletionFunc("without", a.CompleteNodes)
	return command.WithYesFlag(c)
}

// noAuthority says where hosts and users are invited: only managers have the authority's key, and only root reads it.
func noAuthority(cfg config.Config, err error) error {
	if errors.Is(err, identity.ErrNoAuthority) && !identity.Exists(cfg.Identity) {
		return apiv1.Failure(apiv1.CodeRefused, "create one with hamgr cluster init, or join one with hamgr join", "this host is not part of a cluster yet")
	}
	return apiv1.Failure(apiv1.CodeRefused, "run this as root on a manager that is not a witness; see hamgr manager list", "%v", err)
}
