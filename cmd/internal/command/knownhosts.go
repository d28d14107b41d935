package command

import (
	"context"
	"crypto/sha256"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/internal/wait"
)

const (
	// hostsMaxAge is how long a cached list of the cluster's hosts is used before it is refreshed.
	hostsMaxAge = time.Minute
	// hostsTimeout bounds the delay that a refresh adds to a command.
	hostsTimeout = 3 * time.Second
)

// hostsFile returns the file that caches the cluster's hosts for this --url and --as, or "" if there is none.
//
// The cache lets a command reach the cluster when the only host in --url is already down. It needs no protection,
// because every host must still present a certificate of the cluster. Plain HTTP has no such check, so it is not
// cached.
func (a *App) hostsFile() string {
	dir, err := os.UserCacheDir()
	if err != nil || a.URL == "" || strings.Contains(a.URL, "http://") {
		return ""
	}
	key := sha256.Sum256([]byte(a.URL + "\n" + a.as))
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
	given, err := parseURLs(a.URL)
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
