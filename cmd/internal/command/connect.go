package command

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/user"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/identity"
)

// Client returns a client for the local daemon, or for the cluster at --url. A remote client switches to another host
// when its current one fails.
func (a *App) Client() *client.Client {
	var c *client.Client
	switch {
	case a.URL != "":
		c = a.remoteClient()
	case a.ClientOnly:
		c = failingClient(apiv1.Failure(apiv1.CodeBadRequest,
			"set HAMGR_URL to any host, such as https://10.0.0.1:7400, "+
				"and HAMGR_AS to a certificate from hamgr user create",
			"the address of the cluster is not set"))
	default:
		c = client.NewSocketClient(cmp.Or(a.Socket, configuredSocket(ConfigPath)))
	}
	c.User, c.OnStale = invokingUser(), a.OnStale
	var awaited sync.Map
	c.OnBusy = func(e *apiv1.Error) {
		if _, known := awaited.LoadOrStore(e.Subject, true); e.Accept != "" && !known {
			fmt.Fprintf(a.ErrOut, "Waiting for the guest agent of %s to start...\n", e.Subject)
		}
	}
	return c
}

// warnOnceIfStale arranges for one warning if responses may be out of date, because the node that sent them cannot
// reach the leader.
func (a *App) warnOnceIfStale() {
	var once sync.Once
	a.OnStale = func(warning string) { once.Do(func() { a.Warnf("%s", warning) }) }
}

// Local reports whether commands go to the daemon of this host.
func (a *App) Local() bool { return a.URL == "" && a.Socket == "" && !a.ClientOnly }

func (a *App) remoteClient() *client.Client {
	if a.hosts == nil {
		urls, err := parseURLs(a.URL)
		if err != nil {
			return failingClient(err)
		}
		a.hosts = client.NewHosts(urls, a.identity)
		a.hosts.Add(a.cachedHosts()...)
		a.hosts.OnSwitch = func(from, to string) { a.Warnf("%s is not responding; switched to %s", from, to) }
		if a.running != nil && a.running.Name() != cobra.ShellCompRequestCmd { // shell completion must be quick
			a.refreshHosts(a.running.Context())
		}
	}
	return a.hosts.Client()
}

// failingClient returns a client whose requests all fail with err. Commands that send no request are not affected.
func failingClient(err error) *client.Client {
	return client.NewClient("https://none", func() (*identity.Identity, error) { return nil, err })
}

// identity loads the client certificate, or on a host the node's own certificate.
func (a *App) identity() (i *identity.Identity, err error) {
	if a.as != "" {
		i, err = identity.LoadUser(a.as)
	} else {
		i, err = identity.Load(config.Default().Identity)
	}
	if err != nil {
		return nil, apiv1.Failure(apiv1.CodeUnreachable,
			"create one with hamgr user create on a manager, and pass it with --as or HAMGR_AS",
			"cannot load the client certificate: %v", err)
	}
	return i, nil
}

// configuredSocket returns the socket that a configuration file specifies, or the default if the file cannot be read.
func configuredSocket(path string) string {
	cfg, _ := config.Load(path, "")
	return cfg.Socket
}

// invokingUser returns the name of the user who typed the command, even under sudo.
func invokingUser() string {
	if name := os.Getenv("SUDO_USER"); name != "" {
		return name
	}
	if u, err := user.Current(); err == nil {
		return u.Username
	}
	return ""
}

// ConfigPath is the configuration file of this host. Tests replace it.
var ConfigPath = config.DefaultPath

// Status returns the status of the cluster. It warns if the daemon is too old for this program, which happens if a
// release was skipped, and the daemon has not been restarted since.
func (a *App) Status(ctx context.Context) (apiv1.Status, error) { return a.statusFrom(ctx, a.Client()) }

// WarnIfDown warns if a guest is down, or of all guests that are if guest is empty, for commands whose own output would
// not show it. It ignores errors, because the command's own request reports them.
func (a *App) WarnIfDown(ctx context.Context, guest string) {
	ctx, cancel := context.WithTimeout(ctx, ResponseTimeout)
	defer cancel()
	if s, _ := a.Status(ctx); s.Outage(guest) != "" {
		a.Warnf("%s", s.Outage(guest))
	}
}

func (a *App) statusFrom(ctx context.Context, c *client.Client) (apiv1.Status, error) {
	s, err := c.Status(ctx)
	tooOld := func(n apiv1.NodeStatus) bool { return n.Name == s.Node && n.RunID != "" && n.Level() < core.MinLevel }
	// Without a leader, a restarted daemon has not registered its new level yet.
	if s.Leader != "" && s.Stale == nil && slices.ContainsFunc(s.Nodes, tooOld) && atomic.SwapUint32(&a.tooOld, 1) == 0 {
		a.Warnf("the daemon on %s is too old for this program, so results may be incomplete and options may be "+
			"ignored; use the program of the daemon's release", s.Node)
	}
	return s, err
}

// StatusOfThisHost asks the host that the user has connected to, and never switches to another one.
func (a *App) StatusOfThisHost(ctx context.Context) (apiv1.Status, error) {
	if a.ClientOnly {
		return apiv1.Status{}, apiv1.Failure(apiv1.CodeBadRequest, "run hamgr node list to see the hosts",
			"specify the host: this machine is not part of the cluster")
	}
	return a.statusFrom(ctx, a.Client().Pinned())
}
