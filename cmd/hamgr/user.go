package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/cmd/internal/member"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/identity"
)

func (a *app) user() *cobra.Command {
	return command.Group(&cobra.Command{
		Use: "user", Short: "Manage remote users and their client certificates",
		Long: `Manage the people and programs that use hamgr from machines outside the cluster. Each has a client certificate.
On the nodes themselves, root has full access, and members of the group hamgr have read-only access.`,
	}, a.createUser(), a.listUsers(), a.removeUser())
}

func (a *app) listUsers() *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List the users", Args: cobra.NoArgs, Example: "  hamgr user list",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return command.Show(cmd.Context(), a.App, "/v1/users", func(w io.Writer, users []apiv1.User) {
				var rows [][]string
				for _, u := range users {
					rows = append(rows, []string{u.Name, string(u.Role), expiryCell(u.Expires)})
				}
				command.Table(w, "USER\tROLE\tEXPIRES", rows)
			})
		},
	}
}

func expiryCell(expires time.Time) string {
	date := expires.Local().Format(dateLayout)
	switch left := time.Until(expires); {
	case expires.IsZero():
		return "unknown"
	case left < 0:
		return date + " (expired)"
	case left < identity.WarnBefore:
		return date + " (soon)"
	}
	return date
}

func (a *app) removeUser() *cobra.Command {
	return &cobra.Command{
		Use: "remove <user>", Short: "Revoke a user's access", Args: cobra.ExactArgs(1), Example: "  hamgr user remove alice",
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := a.Client().Do(cmd.Context(), http.MethodDelete, "/v1/users/"+url.PathEscape(args[0]), nil, nil); err != nil {
				return err
			}
			return a.Printf(map[string]string{"user": args[0], "state": "removed"}, "%s: access revoked\n", args[0])
		},
	}
}

func (a *app) createUser() *cobra.Command {
	var l member.Local
	var role, file string
	var ttl time.Duration
	c := &cobra.Command{
		Use: "create <user>", Short: "Create or renew a user's client certificate", Args: cobra.ExactArgs(1),
		Long: `Create a remote user's client certificate. The file includes the private key, so keep it secret. Creating
a user again revokes the old certificate, and keeps the role unless you pass --role.

  viewer    has read-only access to status, events and metrics
  operator  can also protect, change, move, stop and reboot guests, use their consoles, and drain hosts
  monitor   can only report failing hosts (hamgr node report)`,
		Example: "  hamgr user create alice --role operator\n  hamgr-client --as alice.pem --url https://10.0.0.1:7400 status",
		RunE: func(cmd *cobra.Command, args []string) error {
			cfg, err := l.Configuration()
			if err != nil {
				return err
			}
			u := apiv1.User{Name: args[0], Role: apiv1.Role(role)}
			if err := checkUser(u, ttl); err != nil {
				return err
			}
			authority, err := identity.LoadAuthority(cfg.Identity)
			if err != nil {
				return noAuthority(cfg, err)
			}
			if !cmd.Flags().Changed("role") {
				if u.Role, err = a.currentRole(cmd.Context(), u); err != nil {
					return err
				}
			}
			file = cmp.Or(file, u.Name+".pem")
			if err := a.issueCertificate(cmd.Context(), authority, u, ttl, file); err != nil {
				return err
			}
			return a.Print(map[string]string{"user": u.Name, "role": string(u.Role), "file": file}, func(w io.Writer) {
				try := "status"
				if u.Role == apiv1.Monitor {
					try = "node report --help"
				}
				fmt.Fprintf(w, "Wrote the client certificate of %s (%s) to %s. Keep it secret. To use it:\n", u.Name, u.Role, file)
				fmt.Fprintf(w, "  hamgr-client --as %s --url https://%s %s\n", file, cfg.HeartbeatAddr(cfg.Addr), try)
			})
		},
	}
	l.Add(c)
	c.Flags().StringVar(&role, "role", string(apiv1.Viewer), "viewer, operator or monitor")
	c.Flags().StringVar(&file, "file", "", "file to write (default <user>.pem)")
	c.Flags().DurationVar(&ttl, "ttl", 365*24*time.Hour, "how long the certificate is valid")
	command.CompleteFlag(c, "role", string(apiv1.Viewer), string(apiv1.Operator), string(apiv1.Monitor))
	return c
}

func checkUser(u apiv1.User, ttl time.Duration) error {
	switch {
	case config.CheckName(u.Name) != nil:
		return apiv1.Failure(apiv1.CodeBadRequest, "use letters, digits, - and _", "%q is not a valid name", u.Name)
	case !slices.Contains(apiv1.Roles, u.Role):
		return apiv1.Failure(apiv1.CodeBadRequest, "use viewer, operator or monitor", "unknown role %q", u.Role)
	case ttl <= 0:
		return apiv1.Failure(apiv1.CodeBadRequest, "to revoke a certificate, run hamgr user remove", "invalid --ttl %v: must be positive", ttl)
	}
	return nil
}

// currentRole returns the role that the user has in the cluster, or u.Role for a new user.
func (a *app) currentRole(ctx context.Context, u apiv1.User) (apiv1.Role, error) {
	users, err := client.Get[[]apiv1.User](ctx, a.Client(), "/v1/users")
	if i := slices.IndexFunc(users, func(other apiv1.User) bool { return other.Name == u.Name }); i >= 0 {
		return users[i].Role, nil
	}
	return u.Role, err
}

// issueCertificate writes the file before the cluster revokes the user's old certificate. It keeps the file if the
// outcome is unknown, because it may then be the only valid one.
func (a *app) issueCertificate(ctx context.Context, ca *identity.Authority, u apiv1.User, ttl time.Duration, file string) error {
	u.Expires = time.Now().Add(ttl).Truncate(time.Second)
	text, fingerprint, err := ca.User(u.ID(), ttl)
	if err != nil {
		return err
	}
	f, err := os.OpenFile(file, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return apiv1.Failure(apiv1.CodeConflict, "choose another path with --file", "%v", err)
	}
	_, err = f.Write(text)
	if err = cmp.Or(err, f.Sync(), f.Close()); err == nil {
		u.Certificate = fingerprint
		err = a.Client().Do(ctx, http.MethodPost, "/v1/users", u, nil)
	}
	if err != nil && apiv1.AsError(err).Code != apiv1.CodeUnknown {
		os.Remove(file)
	}
	return err
}
