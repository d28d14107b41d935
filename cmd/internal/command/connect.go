package command

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/identity"
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/internal/wait"
)

const (
	// hostsMaxAge is how long a cached list of the cluster's hosts is used before it is refreshed.
	hostsMaxAge = time.Minute
	// hostsTimeout bounds the delay that a refresh adds to a command.
	hostsTimeout = 3 * time.Second
)

// Client returns a client for the local daemon, or for the cluster at --url. A remote client switches to another host
// when its current one fails.
func (a *App) Client() *client.Client {
	var c *client.Client
	switch {
	case a.url != "":
		c = a.remoteClient()
	case a.ClientOnly:
		c = failingClient(apiv1.Failure(apiv1.CodeBadRequest,
			"set HAMGR_URL to any host, such as https://10.0.0.1:7400, "+
				"and HAMGR_AS to a certificate from hamgr user create",
			"the address of the cluster is not set"))
	default:
		c = client.NewSocketClient(cmp.Or(a.Socket, configuredSocket(configPath)))
	}
	c.User, c.OnStale = invokingUser(), a.onStale
	return c
}

// warnOnceIfStale arranges for one warning if responses may be out of date, because the node that sent them cannot
// reach the leader.
func (a *App) warnOnceIfStale() {
	var once sync.Once
	a.onStale = func(warning string) { once.Do(func() { a.warnf("%s", warning) }) }
}

// Local reports whether commands go to the daemon of this host.
func (a *App) Local() bool { return a.url == "" && a.Socket == "" && !a.ClientOnly }

func (a *App) remoteClient() *client.Client {
	if a.hosts == nil {
		urls, err := parseURLs(a.url)
		if err != nil {
			return failingClient(err)
		}
		a.hosts = client.NewHosts(urls, a.identity)
		a.hosts.Add(a.cachedHosts()...)
		a.hosts.OnSwitch = func(from, to string) { a.warnf("%s is not responding; switched to %s", from, to) }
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

// parseURLs parses the comma-separated value of --url. The scheme defaults to https and the port to hamgr's own.
func parseURLs(list string) (urls []string, err error) {
	for given := range strings.SplitSeq(list, ",") {
		text := strings.TrimSpace(given)
		if addr, err := netip.ParseAddr(text); err == nil && addr.Is6() {
			text = "[" + text + "]"
		}
		if !strings.Contains(text, "://") {
			text = "https://" + text
		}
		u, err := url.Parse(text)
		if err != nil || u.Hostname() == "" || u.Scheme != "https" && u.Scheme != "http" {
			return nil, apiv1.Failure(apiv1.CodeBadRequest,
				"use an address such as 10.0.0.1 or https://10.0.0.1:7400",
				"invalid --url %q", given)
		}
		if u.Scheme == "https" && u.Port() == "" {
			u.Host = net.JoinHostPort(u.Hostname(), strconv.Itoa(config.Default().Port))
		}
		urls = append(urls, strings.TrimSuffix(u.String(), "/"))
	}
	return urls, nil
}

// hostsFile returns the file that caches the cluster's hosts for this --url and --as, or "" if there is none.
//
// The cache lets a command reach the cluster when the only host in --url is already down. It needs no protection,
// because every host must still present a certificate of the cluster. Plain HTTP has no such check, so it is not
// cached.
func (a *App) hostsFile() string {
	dir, err := os.UserCacheDir()
	if err != nil || a.url == "" || strings.Contains(a.url, "http://") {
		return ""
	}
	key := sha256.Sum256([]byte(a.url + "\n" + a.as))
	return filepath.Join(dir, "hamgr", fmt.Sprintf("hosts-%x.json", key[:8]))
}

// cachedHosts returns the URLs in the cache. A missing or damaged cache is treated as empty.
func (a *App) cachedHosts() []string {
	var urls []string
	if durable.ReadJSON(a.hostsFile(), &urls) != nil {
		return nil
	}
	return slices.DeleteFunc(urls, func(u string) bool { return !strings.HasPrefix(u, "https://") })
}

// refreshHosts asks the cluster for its hosts, unless the cache is recent. It is best effort: the command itself
// reports an unreachable cluster, and it works without a cache.
func (a *App) refreshHosts(ctx context.Context) {
	file := a.hostsFile()
	if file == "" {
		return
	}
	if info, err := os.Stat(file); err == nil && time.Since(info.ModTime()).Abs() < hostsMaxAge {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, hostsTimeout)
	defer cancel()
	c := a.Client()
	c.OnStale = nil
	if nodes, err := c.Nodes(ctx); err == nil {
		a.rememberHosts(nodes)
	}
}

// rememberHosts adds the hosts among nodes to the remote client and to the cache.
func (a *App) rememberHosts(nodes []apiv1.NodeStatus) {
	given, err := parseURLs(a.url)
	if err != nil {
		return
	}
	first, _ := url.Parse(given[0]) // parseURLs has validated it
	var urls []string
	for _, n := range nodes {
		if !n.Witness && n.Addr != "" {
			urls = append(urls, "https://"+net.JoinHostPort(n.Addr, first.Port())) // All hosts use the same port.
		}
	}
	if len(urls) == 0 {
		return
	}
	a.hosts.Add(urls...)
	_ = os.MkdirAll(filepath.Dir(a.hostsFile()), 0o700) // the commands also work without the cache
	_ = durable.ReplaceJSON(a.hostsFile(), urls)
}

// keepRefreshingHosts refreshes the list of hosts until ctx ends. It is for commands that run for a long time.
func (a *App) keepRefreshingHosts(ctx context.Context) {
	for wait.Sleep(ctx, hostsMaxAge) == nil {
		a.refreshHosts(ctx)
		if a.hosts != nil {
			a.hosts.Add(a.cachedHosts()...) // Another command may have refreshed the cache.
		}
	}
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
