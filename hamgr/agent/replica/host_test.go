package replica

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net/netip"
	"os"
	"regexp"
	"testing"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/cluster/clustertest"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/identity"
	"github.com/hamgr/hamgr/hamgr/transport"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

// A restore that has begun is finished when the daemon stops.
func TestStoppingDoesNotInterruptARestore(t *testing.T) {
	c := newCluster(t, true)
	c.protect()
	c.activate = func(ctx context.Context) error {
		c.stop()
		return ctx.Err()
	}
	c.decide(core.FailOver)
	check.Until(t, "the guest is restored", func() bool { return c.guest().Phase == core.Solo })
	if p := c.guest(); p.Primary != "h2" {
		t.Errorf("got the guest on %s, want it on h2", p.Primary)
	}
}

func TestFailedRestoreIsReportedWhileStopping(t *testing.T) {
	c := newCluster(t, true)
	c.protect()
	c.activate = func(context.Context) error {
		c.stop()
		return errRejected
	}
	c.decide(core.FailOver)
	check.Until(t, "the guest is given back", func() bool { return c.guest().Primary == "h1" })
}

// newerPrimary connects with version 2 of the protocol. It must receive the refusal, although the backup host does not
// read its whole message.
func newerPrimary(t *testing.T, h1 *transport.Endpoint, backup string) {
	t.Helper()
	conn, err := h1.Dial(t.Context(), transport.Checkpoint, backup)
	must(t, err)
	defer conn.Close()
	if _, err := conn.Write(append([]byte("HMGR\x00\x02\x00\x00"), make([]byte, 1<<20)...)); err != nil {
		t.Fatal(err)
	}
	header := make([]byte, 16)
	if _, err := io.ReadFull(conn, header); err != nil || header[1] != byte(wire.TypeRefuse) {
		t.Fatalf("got the header %x (%v), want a refusal", header, err)
	}
	var refused wire.RefusedError
	if err := json.NewDecoder(conn).Decode(&refused); err != nil || refused.Code != wire.CodeVersion {
		t.Errorf("got %v (%v), want a refusal of the version", &refused, err)
	}
}

// TestRejected checks that a host accepts a session only from the guest's primary, and only in its own protocol
// version.
func TestRejected(t *testing.T) {
	authority, err := identity.NewAuthority("test")
	must(t, err)
	endpoint := func(node, addr string) *transport.Endpoint {
		i, err := authority.Identity(node, netip.MustParseAddr(addr))
		must(t, err)
		return &transport.Endpoint{Addr: addr, Port: 20000 + os.Getpid()%10000, Identity: i}
	}
	h1, h2 := endpoint("h1", "127.0.23.1"), endpoint("h2", "127.0.23.2")
	ln, err := h2.Listen(transport.Checkpoint)
	must(t, err)
	var log bytes.Buffer
	n := node.New(node.Config{Name: "h2", RunDir: t.TempDir(), Log: slog.New(slog.NewTextHandler(&log, nil))}, &clustertest.Stub{})
	served := make(chan struct{})
	go func() { New(n, nil).Serve(t.Context(), ln); close(served) }()
	defer func() {
		ln.Close()
		check.Receive(t, served, "the server ends")
		for _, reason := range []string{"it identifies itself as h3", "upgrade hamgr on the host of the backup"} {
			if !regexp.MustCompile(`"rejected checkpoint connection" .*node=h1 .*` + reason).MatchString(log.String()) {
				t.Errorf("got the log\n%s\nwant the reason %q", &log, reason)
			}
		}
	}()

	newerPrimary(t, h1, h2.Addr)
	for primary, answered := range map[string]bool{"h1": true, "h3": false} {
		conn, err := h1.Dial(t.Context(), transport.Checkpoint, h2.Addr)
		must(t, err)
		s := wire.NewSender(conn)
		_, err = s.Hello(t.Context(), wire.Hello{Domain: "g1", Primary: primary, Generation: 1})
		var refused *wire.RefusedError // there is no such protection
		if errors.As(err, &refused) != answered {
			t.Errorf("as %s: got %v, want a refusal = %t", primary, err, answered)
		}
		s.Close()
	}
}

// TestMovesFromItsPrimary checks that a live migration is accepted only from the host that replicates the
// guest's disks.
func TestMovesFromItsPrimary(t *testing.T) {
	b := New(node.New(node.Config{Name: "h2", RunDir: t.TempDir(), Log: slog.New(slog.NewTextHandler(io.Discard, nil))}, &clustertest.Stub{}), nil)
	for name, boot := range map[string]bool{"g1": true, "g2": false} {
		enlist(newReplica(b, wire.Hello{Domain: name, Primary: "h1", Generation: 4, Boot: boot}))
	}
	for _, c := range []struct {
		domain     string
		generation uint64
		from       string
		want       bool
	}{
		{"g1", 4, "h1", true}, {"g1", 4, "h3", false}, {"g1", 3, "h1", false}, {"g2", 4, "h1", false}, {"g3", 4, "h1", false},
	} {
		g, err := b.borrowForMove(node.MoveRequest{Domain: c.domain, Generation: c.generation}, c.from)
		if (g != nil) != c.want || (err == nil) != c.want {
			t.Errorf("%+v: got a replica = %t (%v), want %t", c, g != nil, err, c.want)
		}
	}
}

var must = check.Must
