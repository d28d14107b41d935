package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/cmd/internal/member"
	"github.com/hamgr/hamgr/hamgr/api"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/identity"
)

func (a *app) cluster() *cobra.Command {
	var l member.Local
	var hosts int
	begin := &cobra.Command{
		Use: "init", Short: "Make this host the first node of a new cluster", Args: cobra.NoArgs,
		Long: `Makes the authority of a new cluster, which signs the certificates of its nodes, and this host's own certificate, and starts
the service. It prints the command for the other hosts. With -o json it invites none, unless --hosts is given.`,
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
				return api.Failure(api.CodeBadRequest, "give --node, such as --node h1", "%v", err)
			}
			if err := cmp.Or(checkHosts(hosts), member.IsNew(cfg)); err != nil {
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
	l.AddStart(begin)
	begin.Flags().IntVar(&hosts, "hosts", 2, "how many other hosts can join with the token that is printed")
	begin.Flags().StringVar(&l.Node, "node", "", "name of this node (default: the host's)")
	return command.Group(&cobra.Command{Use: "cluster", GroupID: "Cluster", Short: "Create a cluster, or recover it when most managers are gone"}, begin, a.recoverCluster())
}

// tokenLasts is the default of hamgr token create --ttl.
const tokenLasts = time.Hour

func checkHosts(n int) error {
	if n < 0 || n > 1000 {
		return api.Failure(api.CodeBadRequest, "", "--hosts %d; a token is for 1000 hosts at most", n)
	}
	return nil
}

// begun starts the first node, and invites the others.
func (a *app) begun(cmd *cobra.Command, l member.Local, cfg config.Config, hosts int) error {
	result, next := map[string]string{"node": cfg.Node}, "  invite others:  hamgr token create NAME\n"
	if hosts > 0 {
		t, err := identity.InviteSeveral(cfg.Identity, net.JoinHostPort(cfg.Addr, strconv.Itoa(cfg.Port)), hosts, tokenLasts)
		if err != nil {
			return err
		}
		result["token"], next = t.String(), fmt.Sprintf("Next, within an hour, run this on %d other hosts:\n  hamgr join %s\n", hosts, t)
	}
	if _, todo := l.Start(cmd.Context(), cfg); todo != "" {
		next = "  start it:       " + todo + "\n" + next
	}
	return a.Print(result, func(w io.Writer) {
		fmt.Fprintf(w, "%s is the first node of cluster %s, at %s.\n%s", cfg.Node, cfg.Cluster, cfg.Addr, next)
	})
}

func (a *app) recoverCluster() *cobra.Command {
	var q api.RecoverRequest
	c := &cobra.Command{
		Use: "recover", Short: "Continue when most managers are gone for good", Args: cobra.NoArgs,
		Long: `Continue with this manager when too few are left for a quorum. Name each host that does not answer. It must be switched off, and must never
be started again as it is, because it would decide on its own. Guests with a copy on another host continue there. Keep hamgr running on the
hosts that are left, as their replicas end with it.`,
		Example: "  hamgr cluster recover --without h1,h3",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := command.Confirm(cmd, "The other managers must never be started again as they are."); err != nil {
				return err
			}
			var m api.Managers
			if err := a.Client().Do(cmd.Context(), http.MethodPost, "/v1/recover", q, &m); err != nil {
				return err
			}
			return a.PrintManagers(m, "The cluster continues without "+strings.Join(q.Without, " and "))
		},
	}
	c.Flags().StringSliceVar(&q.Without, "without", nil, "hosts that are gone for good, with commas")
	_ = c.RegisterFlagCompletionFunc("without", a.CompleteNodes)
	return command.Confirmed(c)
}

// noAuthority says where hosts and users are invited: only managers have the authority's key, and only root reads it.
func noAuthority(cfg config.Config, err error) error {
	if errors.Is(err, identity.ErrNoAuthority) && !identity.Exists(cfg.Identity) {
		return api.Failure(api.CodeRefused, "hamgr cluster init begins one, hamgr join joins one", "this host is in no cluster yet")
	}
	return api.Failure(api.CodeRefused, "run this as root on a manager that is a host; hamgr manager list names them", "%v", err)
}

func (a *app) token() *cobra.Command {
	var l member.Local
	var lasts time.Duration
	var hosts int
	create := &cobra.Command{
		Use: "create [<node>]", Short: "Create a token with which one host can join once, or several", Example: "  hamgr token create h2\n  hamgr token create --hosts 5 --ttl 24h",
		Args: func(cmd *cobra.Command, args []string) error {
			if hosts != 0 && len(args) > 0 || hosts == 0 && len(args) == 0 {
				return errors.New("name one host, or give --hosts with their number")
			}
			return cobra.MaximumNArgs(1)(cmd, args)
		},
		RunE: func(_ *cobra.Command, args []string) error {
			cfg, err := l.Configuration()
			if err = cmp.Or(err, checkHosts(hosts)); err != nil {
				return err
			}
			var t identity.Token
			at, who := net.JoinHostPort(cfg.Addr, strconv.Itoa(cfg.Port)), fmt.Sprint(hosts, " hosts")
			if hosts > 0 {
				t, err = identity.InviteSeveral(cfg.Identity, at, hosts, lasts)
			} else if who = args[0]; config.CheckName(who) != nil {
				return api.Failure(api.CodeBadRequest, "", "%v", config.CheckName(who))
			} else {
				t, err = identity.Invite(cfg.Identity, at, who, lasts)
			}
			if err != nil {
				return noAuthority(cfg, err)
			}
			return a.Print(map[string]string{"node": t.Node, "token": t.String()}, func(w io.Writer) {
				fmt.Fprintf(w, "Run this on %s within %v:\n  hamgr join %s\n", who, lasts, t)
			})
		},
	}
	create.Flags().IntVar(&hosts, "hosts", 0, "for so many hosts, each of which joins under its own name")
	l.Add(create)
	create.Flags().DurationVar(&lasts, "ttl", tokenLasts, "how long the token is valid")
	command.Older(create, "lasts", "ttl")
	return command.Group(&cobra.Command{Use: "token", GroupID: "Hosts", Short: "Invite hosts to this cluster"}, create)
}

func (a *app) user() *cobra.Command {
	return command.Group(&cobra.Command{Use: "user", GroupID: "Cluster", Short: "Users of hamgr on other machines",
		Long: `People and programs that use hamgr from machines that are not nodes. Each has a key file. On the nodes themselves, root has all rights, and
members of the group hamgr have those of a viewer.`}, a.createUser(), &cobra.Command{
		Use: "list", Short: "List the users", Args: cobra.NoArgs, Example: "  hamgr user list",
		RunE: func(cmd *cobra.Command, _ []string) error {
			var users []api.User
			if err := a.Client().Do(cmd.Context(), http.MethodGet, "/v1/users", nil, &users); err != nil {
				return err
			}
			return a.Print(users, func(w io.Writer) {
				var rows [][]string
				for _, u := range users {
					rows = append(rows, []string{u.Name, string(u.Role)})
				}
				command.Table(w, "USER\tROLE", rows)
			})
		},
	}, &cobra.Command{
		Use: "remove <user>", Short: "Revoke the access of a user", Args: cobra.ExactArgs(1), Example: "  hamgr user remove alice",
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := a.Client().Do(cmd.Context(), http.MethodDelete, "/v1/users/"+url.PathEscape(args[0]), nil, nil); err != nil {
				return err
			}
			return a.Print(map[string]string{"user": args[0], "state": "removed"}, func(w io.Writer) { fmt.Fprintf(w, "%s: access revoked\n", args[0]) })
		},
	})
}

func (a *app) createUser() *cobra.Command {
	var l member.Local
	var role, file string
	var lasts time.Duration
	c := &cobra.Command{
		Use: "create <user>", Short: "Create the key file of a user on another machine", Args: cobra.ExactArgs(1),
		Long: `Create a key file with which a user works from another machine. Anybody with the file has the rights of that user. If it is lost, create the
user again, which revokes the old file.

  viewer    may look: status, explain, events, and the metrics for Prometheus
  operator  may also protect and move guests, and drain nodes
  monitor   may report that a host fails (hamgr node report), and nothing else`,
		Example: "  hamgr user create alice --role operator\n  hamgr-client --as alice.pem --url https://10.0.0.1:7400 status",
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			cfg, err := l.Configuration()
			if err != nil {
				return err
			}
			u := api.User{Name: args[0], Role: api.Role(role)}
			if config.CheckName(u.Name) != nil {
				return api.Failure(api.CodeBadRequest, "use letters, digits, - and _", "%q is not a valid name", u.Name)
			}
			authority, err := identity.LoadAuthority(cfg.Identity)
			if err != nil {
				return noAuthority(cfg, err)
			}
			text, fingerprint, err := authority.User(u.ID(), lasts)
			if err != nil {
				return err
			}
			file = cmp.Or(file, u.Name+".pem")
			f, err := os.OpenFile(file, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
			if err != nil {
				return api.Failure(api.CodeConflict, "give another --file", "%v", err)
			}
			_, err = f.Write(text)
			if err = cmp.Or(err, f.Close()); err == nil {
				u.Certificate = fingerprint
				err = a.Client().Do(cmd.Context(), http.MethodPost, "/v1/users", u, nil)
			}
			if err != nil {
				os.Remove(file)
				return err
			}
			return a.Print(map[string]string{"user": u.Name, "role": role, "file": file}, func(w io.Writer) {
				try := "status"
				if u.Role == api.Monitor {
					try = "node report --help"
				}
				fmt.Fprintf(w, "%s is the key of %s (%s). Keep it secret. From another machine:\n  hamgr-client --as %s --url https://%s %s\n", file, u.Name, role, file, cfg.HeartbeatAddr(cfg.Addr), try)
			})
		},
	}
	l.Add(c)
	c.Flags().StringVar(&role, "role", string(api.Viewer), "viewer, operator or monitor")
	c.Flags().StringVar(&file, "file", "", "where to write it (default <user>.pem)")
	c.Flags().DurationVar(&lasts, "ttl", 365*24*time.Hour, "how long it is valid")
	command.Older(c, "lasts", "ttl")
	_ = c.RegisterFlagCompletionFunc("role", cobra.FixedCompletions([]string{string(api.Viewer), string(api.Operator), string(api.Monitor)}, cobra.ShellCompDirectiveNoFileComp))
	return c
}
