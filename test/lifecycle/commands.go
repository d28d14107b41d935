package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
)

// output runs a shell script on a host, and returns its standard output.
func (c *cluster) output(ctx context.Context, host, script string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, c.patience)
	defer cancel()
	return c.bed.Output(ctx, host, script)
}

// sh runs a shell script on a host, and records it in the transcript.
func (c *cluster) sh(ctx context.Context, host, format string, args ...any) error {
	script := fmt.Sprintf(format, args...)
	c.log.Printf("%s$ %s", host, script)
	text, err := c.output(ctx, host, "exec 2>&1; "+script)
	c.log.Printf("%s: %s", host, text)
	return err
}

// query runs a hamgr command on a host, and decodes its JSON output, even if the command fails.
func query[T any](ctx context.Context, c *cluster, host string, args ...string) (result T, err error) {
	text, err := c.output(ctx, host, "exec hamgr -o json "+strings.Join(args, " "))
	err = cmp.Or(err, json.Unmarshal([]byte(text), &result))
	return result, err
}

// api returns a client of a host's daemon, for requests that are too frequent to start a command for each.
func (c *cluster) api(host string) *client.Client {
	return client.NewSocketClient(c.bed.PathOn(host, "/run/hamgr/hamgr.sock"))
}

func (c *cluster) onAllHosts(ctx context.Context, script string) error {
	return inParallel(c.bed.Nodes(), func(host string) error { return c.sh(ctx, host, "%s", script) })
}

func (c *cluster) protection(ctx context.Context, g *guest) (apiv1.ProtectionStatus, error) {
	status, err := query[apiv1.Status](ctx, c, c.anyHost(), "status")
	if err != nil {
		return apiv1.ProtectionStatus{}, err
	}
	return status.Guest(g.name)
}

// remotely runs a script on a host that has neither the guest nor its replica.
func (c *cluster) remotely(ctx context.Context, g *guest, format string, args ...any) error {
	return c.sh(ctx, c.hostOf(g, "other"), format, args...)
}
