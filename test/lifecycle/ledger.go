package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"time"

	"github.com/hamgr/hamgr/test/internal/runnotes"
	"github.com/hamgr/hamgr/test/netspace"
)

// counterVariable is the UEFI variable that mirrors the number of records. The firmware leaves it alone, because
// DriverOrder does not list it.
const counterVariable = "/variable?name=Driver00F0"

func (c *cluster) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	return netspace.Dial(ctx, c.bed.Host("client").Pid(), network, addr)
}

// ask repeats a request to the guest's ledger until it is answered.
func (c *cluster) ask(ctx context.Context, g *guest, path string, answer any) error {
	return c.eventually(ctx, func() error { return c.askOnce(ctx, g, path, answer) })
}

func (c *cluster) askOnce(ctx context.Context, g *guest, path string, answer any) error {
	dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, 2*time.Second) // A new attempt is faster than TCP's backoff.
		defer cancel()
		return c.dial(ctx, network, addr)
	}
	web := http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}, Timeout: c.patience / 4}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+g.addr+":7080"+path, nil)
	if err != nil {
		return err
	}
	response, err := web.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != http.StatusOK {
		return errors.Join(err, fmt.Errorf("%s: %s: %s", path, response.Status, body))
	}
	return json.Unmarshal(body, answer)
}

// write has the guest acknowledge another record, and connects a client unless there is one.
func (c *cluster) write(ctx context.Context, g *guest) error {
	if g.hangUp == nil {
		c.connect(ctx, g)
	}
	return c.record(ctx, g)
}

// record is write without a client.
func (c *cluster) record(ctx context.Context, g *guest) error {
	g.records++
	if g.uefi {
		if err := c.ask(ctx, g, counterVariable+"&value="+counterValue(g.records), new(any)); err != nil {
			return err
		}
	}
	if err := c.writeLabels(ctx, g); err != nil {
		return err
	}
	return c.ask(ctx, g, fmt.Sprint("/disk/record?n=", g.records), new(any))
}

// counterValue encodes a number as the optional data of a non-volatile EFI_LOAD_OPTION.
func counterValue(n int) string {
	const attributes, header, description, path = "07000000", "000000000a00", "78000000", "0101060000007fff0400"
	return attributes + header + description + path + fmt.Sprintf("%04x", n)
}

// load sets the guest's load again, because it may have rebooted.
func (c *cluster) load(ctx context.Context, g *guest) error {
	const writes = "/disk?writes_per_s=2"
	runnotes.Addf("load: %s", writes)
	if err := c.ask(ctx, g, writes, new(any)); err != nil || !g.large {
		return err
	}
	return c.bed.LoadLarge(ctx, g.addr, c.large)
}

func (c *cluster) writeLabels(ctx context.Context, g *guest) error {
	for i := range g.data.list {
		if d := &g.data.list[i]; d.live {
			d.write++
			q := url.Values{"serial": {d.serial}, "text": {d.label()}}
			if err := c.ask(ctx, g, "/disk/labels?"+q.Encode(), new(any)); err != nil {
				return err
			}
		}
	}
	return nil
}
