package testbed

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/guest/ledger/server"
	"github.com/hamgr/hamgr/test/internal/runnotes"
)

const (
	ledgerPort = 7080 // its HTTP
	askTimeout = 2 * time.Minute

	startTimeout = 20 * time.Second // for a guest that has just booted
)

// Memory sends an HTTP request about its memory to g1, from the client host. The path includes the arguments, as in
// "/dirty?pages_per_s=1000&mb=16".
func (b *Bed) Memory(ctx context.Context, path string) (m server.MemoryState, err error) {
	err = b.ask(ctx, guestAddr, path, &m)
	return m, err
}

// Disk asks for what the guest found its disks to be: path is one of the routes below /disk.
func (b *Bed) Disk(ctx context.Context, path string) (s server.DiskState, err error) {
	err = b.ask(ctx, guestAddr, path, &s)
	return s, err
}

func (b *Bed) ask(ctx context.Context, addr, path string, out any) error {
	return b.askWithin(ctx, askTimeout, addr, path, out)
}

func (b *Bed) askWithin(ctx context.Context, limit time.Duration, addr, path string, out any) error {
	if strings.Contains(path, "_per_s=") {
		runnotes.Addf("load: %s", path)
	}
	ctx, cancel := context.WithTimeout(ctx, b.patience*limit)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, fmt.Sprintf("http://%s:%d%s", addr, ledgerPort, path), nil)
	if err != nil {
		return err
	}
	web := http.Client{Transport: &http.Transport{DialContext: b.dialFromClient, DisableKeepAlives: true}}
	resp, err := web.Do(req)
	for end := time.Now().Add(b.patience * startTimeout); errors.Is(err, unix.ECONNREFUSED) && time.Now().Before(end); {
		time.Sleep(50 * time.Millisecond) // its kernel answers before it does
		resp, err = web.Do(req)
	}
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("ledger %s: %s: %s", path, resp.Status, body)
	}
	if err != nil {
		return err
	}
	return json.Unmarshal(body, out)
}

// LedgerHTTP is the address of the HTTP server in the guest g1.
const LedgerHTTP = guestAddr + ":7080"

// Get asks the guest's web server, from the client host.
func (b *Bed) Get(ctx context.Context, path string) (string, error) {
	return b.Host("client").Exec(ctx, "/opt/hamgr/bin/ledgerclient", "-get", "http://"+LedgerHTTP+path)
}
