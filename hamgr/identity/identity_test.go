package identity

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/test/check"
)

var here = netip.MustParseAddr("127.0.0.1")

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// founded is the directory of a node that can invite others.
func founded(t *testing.T, node string) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "identity")
	a, err := NewAuthority("test")
	must(t, err)
	must(t, a.Enroll(dir, node, here))
	must(t, a.Save(dir))
	return dir
}

// serve answers one connection with a node's identity, and returns its address.
func serve(t *testing.T, dir string, answer func(*tls.Conn)) string {
	t.Helper()
	i, err := Load(dir)
	must(t, err)
	ln, err := tls.Listen("tcp", "127.0.0.1:0", i.Server("hamgr-api", Joining))
	must(t, err)
	done := make(chan struct{})
	t.Cleanup(func() { ln.Close(); check.Receive(t, done, "the server ends") })
	go func() {
		defer close(done)
		for {
			conn, err := ln.Accept()
			if err != nil {
				return
			}
			answer(conn.(*tls.Conn))
			conn.Close()
		}
	}()
	return ln.Addr().String()
}

func dial(ctx context.Context, host string) (net.Conn, error) {
	return (&net.Dialer{}).DialContext(ctx, "tcp", host)
}

// TestJoin: a token makes one host a node, once, under the name that it was made for.
func TestJoin(t *testing.T) {
	first := founded(t, "h1")
	joined := make(chan string, 10)
	gate := Gate{Dir: first, Known: map[string]string{"cluster": "test"}, Admit: func(node, _, _ string) error {
		if node == "h4" {
			return errors.New("h4 is there already")
		}
		return nil
	}}
	host := serve(t, first, func(c *tls.Conn) {
		node, err := gate.Welcome(c)
		if err != nil {
			node = err.Error()
		}
		joined <- node
	})
	token, err := Invite(first, host, "h2", time.Hour)
	must(t, err)
	token, err = ParseToken(" " + token.String() + "\n")
	must(t, err)
	second := filepath.Join(t.TempDir(), "new")
	var known map[string]string
	keep := func(addr netip.Addr, text []byte) error {
		if addr != here || Exists(second) {
			t.Errorf("the new node is at %s, and has an identity already: %v", addr, Exists(second))
		}
		return json.Unmarshal(text, &known)
	}
	must(t, Join(t.Context(), second, token, netip.Addr{}, dial, keep))
	if node := check.Receive(t, joined, "the new node's name"); node != "h2" || known["cluster"] != "test" {
		t.Errorf("joined as %s, and knows %v", node, known)
	}
	a, err := Load(first)
	must(t, err)
	b, err := Load(second)
	must(t, err)
	if b.Name != "h2" || string(a.Heartbeats) != string(b.Heartbeats) {
		t.Errorf("the new node is %s, with another key for heartbeats: %v", b.Name, string(a.Heartbeats) != string(b.Heartbeats))
	}
	for _, name := range []string{nodeKey, heartbeatKey} {
		if st, err := os.Stat(filepath.Join(second, name)); err != nil || st.Mode().Perm() != 0o600 {
			t.Errorf("%s: %v, %v", name, st.Mode(), err)
		}
	}

	const strangers = "does not belong to the cluster of this token"
	refused := func(why string, token Token, want string) {
		t.Helper()
		dir := filepath.Join(t.TempDir(), "refused")
		err := Join(t.Context(), dir, token, here, dial, keep)
		if err == nil || !strings.Contains(err.Error(), want) || Exists(dir) {
			t.Errorf("%s: %v, want %s", why, err, want)
		}
		if by := errors.Is(err, ErrRefused); by == (want == strangers) {
			t.Errorf("%s: the cluster refuses it: %v", why, by)
		}
	}
	refused("a used token", token, "was used before")
	taken, err := Invite(first, host, "h4", time.Hour)
	must(t, err)
	refused("a name that the cluster does not give", taken, "h4 is there already")
	old, err := Invite(first, host, "h3", -time.Second)
	must(t, err)
	refused("an old token", old, "has expired")
	wrong, err := Invite(founded(t, "x1"), host, "h3", time.Hour)
	must(t, err)
	refused("a token of another cluster", wrong, strangers)
	if _, err := Invite(second, host, "h3", time.Hour); !errors.Is(err, ErrNoAuthority) {
		t.Errorf("a node without the authority's key invites: %v", err)
	}
	if _, err := ParseToken("nonsense"); err == nil {
		t.Error("nonsense is a token")
	}
}

// TestInherit: a node that becomes a manager gets the authority's key, and nothing else for it.
func TestInherit(t *testing.T) {
	first := founded(t, "h1")
	a, err := LoadAuthority(first)
	must(t, err)
	second := t.TempDir()
	must(t, a.Enroll(second, "h2", here))
	inherit := func(from string) error {
		to, conn := check.Pipe()
		go Share(to, from)
		return Inherit(conn, second)
	}
	if err := inherit(founded(t, "x1")); err == nil {
		t.Error("it takes another cluster's key")
	}
	if err := inherit(t.TempDir()); err == nil {
		t.Error("it takes nothing for a key")
	}
	if _, err := LoadAuthority(second); !errors.Is(err, ErrNoAuthority) {
		t.Errorf("it invites others without the key: %v", err)
	}
	must(t, inherit(first))
	_, err = Invite(second, "127.0.0.1:1", "h3", time.Hour)
	must(t, err)
}

// TestStrangers: a node knows the nodes of its cluster, and nobody else; and it does not take one node for another.
func TestStrangers(t *testing.T) {
	first := founded(t, "h1")
	peers := make(chan string, 10)
	addr := serve(t, first, func(c *tls.Conn) {
		if err := c.Handshake(); err != nil {
			peers <- "refused"
			return
		}
		peers <- Peer(c.ConnectionState())
	})
	friend, err := Load(first)
	must(t, err)
	stranger, err := Load(founded(t, "h1"))
	must(t, err)
	for _, c := range []struct {
		name   string
		config *tls.Config
		want   string
		fails  bool // at the client
	}{
		{"a node", friend.Client("127.0.0.1", "hamgr-api"), "h1", false},
		{"nobody", &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"hamgr-api"}}, "", false},
		{"a node of another cluster", func() *tls.Config {
			c := stranger.Client("127.0.0.1", "hamgr-api")
			c.InsecureSkipVerify = true
			return c
		}(), "refused", false},
		{"one who trusts another cluster", stranger.Client("127.0.0.1", "hamgr-api"), "refused", true},
		{"one who looks for another node", friend.Client("127.0.0.2", "hamgr-api"), "refused", true},
	} {
		raw, err := dial(t.Context(), addr)
		must(t, err)
		conn := tls.Client(raw, c.config)
		if err := conn.Handshake(); (err != nil) != c.fails {
			t.Errorf("%s: %v", c.name, err)
		}
		if got := check.Receive(t, peers, "the server's view of the client"); got != c.want {
			t.Errorf("%s is taken for %q, want %q", c.name, got, c.want)
		}
		conn.Close()
	}
	if _, err := Load(t.TempDir()); !errors.Is(err, ErrNone) {
		t.Errorf("an empty directory: %v", err)
	}
}
