package node

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/test/check"
)

func quiet() *slog.Logger { return slog.New(slog.NewTextHandler(io.Discard, nil)) }

// TestNotes: the newest of each guest outlives the agent, until its protection has ended.
func TestNotes(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "run") // made when it is needed
	n := OpenNotes(dir, quiet())
	o := core.Protection{Order: core.Order{Domain: "g1", UUID: "u"}, Owner: core.Owner{Primary: "h1", Backup: "h2", Generation: 3}}
	for _, p := range []core.Protection{{Order: core.Order{Domain: "g1", UUID: "u"}, Owner: core.Owner{Primary: "h1", Generation: 2}}, o, {Order: core.Order{Domain: "g2", UUID: "v"}, Owner: core.Owner{Primary: "h1", Generation: 1}}} {
		must(t, n.Primary(p))
	}
	n = OpenNotes(dir, quiet())
	if got := n.List(); len(got) != 2 || got["g1"] != (core.Note{UUID: "u", Generation: 3, Primary: "h1", Backup: "h2"}) {
		t.Fatalf("%+v", got)
	}
	n.Forget(core.State{Protections: map[string]core.Protection{"g1": o}, Ended: map[string]core.Ended{"g1": {}, "g2": {}}})
	n.Forget(core.State{}) // of a cluster that has lost its state
	if got := OpenNotes(dir, quiet()).List(); len(got) != 1 || got["g1"].Generation != 3 {
		t.Fatalf("%+v", got)
	}
	n.Alone(o)
	o.Generation = 2 // a job that is late
	must(t, n.Primary(o))
	if got := OpenNotes(dir, quiet()).List()["g1"]; got.Backup != "" || got.Generation != 3 || Noted(dir, quiet()) != 3 {
		t.Fatalf("%+v", got)
	}
}

// TestNotesThatFail: what cannot be noted is not claimed, before or after a restart.
func TestNotesThatFail(t *testing.T) {
	dir := t.TempDir()
	n := OpenNotes(dir, quiet())
	o := core.Protection{Order: core.Order{Domain: "g1", UUID: "u"}, Owner: core.Owner{Primary: "h1", Backup: "h2", Generation: 3}}
	must(t, n.Primary(o))
	if err := errors.Join(os.Remove(n.path), os.Mkdir(n.path, 0o755)); err != nil { // in the way
		t.Fatal(err)
	}
	o.Generation = 4
	if n.Primary(o) == nil || n.List()["g1"].Generation != 3 {
		t.Fatalf("%+v", n.List())
	}
	n.Alone(o)
	if got := OpenNotes(dir, quiet()).List(); len(n.List()) != 0 || len(got) != 0 {
		t.Fatalf("%+v, %+v", n.List(), got)
	}
	must(t, os.WriteFile(n.path, []byte(`{"g1":`), 0o600))
	if got := OpenNotes(dir, quiet()).List(); len(got) != 0 {
		t.Fatalf("%+v", got)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

type managers struct{ s core.State }

func (m managers) State() core.State                         { return m.s }
func (managers) Watch() (<-chan struct{}, func())            { return nil, func() {} }
func (managers) Propose(context.Context, core.Command) error { return nil }

// TestRestoredDisks: a guest is started from the disks with which it ran here last, and not from those of former times.
func TestRestoredDisks(t *testing.T) {
	for _, c := range []struct {
		what  string
		dirs  []string // each is a generation; with a mark, of a replica
		ended core.Ended
		want  string
	}{
		{"never restored here", nil, core.Ended{}, ""},
		{"a replica", []string{"7/replica"}, core.Ended{}, ""},
		{"restored", []string{"7"}, core.Ended{}, "7"},
		{"twice", []string{"7", "12"}, core.Ended{}, "12"},
		{"it has run elsewhere since", []string{"7", "12/replica"}, core.Ended{}, ""},
		{"of an earlier protection", []string{"7"}, core.Ended{UUID: "u", Generation: 8}, ""},
		{"and of this one", []string{"7", "12"}, core.Ended{UUID: "u", Generation: 8}, "12"},
		{"with a copy of its user's", []string{"7", "before-upgrade"}, core.Ended{}, "7"},
		{"the protection of another guest has ended", []string{"7"}, core.Ended{UUID: "v", Generation: 8}, "7"},
	} {
		n := &Node{Config: Config{DiskDir: t.TempDir()}, Cluster: managers{core.State{Ended: map[string]core.Ended{"g1": c.ended}}}}
		all := n.DisksOf("g1", "u")
		for _, dir := range c.dirs {
			must(t, os.MkdirAll(filepath.Join(all, dir), 0o755))
		}
		want := ""
		if c.want != "" {
			want = filepath.Join(all, c.want)
		}
		if got, err := n.RestoredDisks(core.Protection{Order: core.Order{Domain: "g1", UUID: "u"}}); got != want || err != nil {
			t.Errorf("%s: got %q and %v, want %q", c.what, got, err, want)
		}
	}
}

// TestDisksOfAnyName: libvirt's longest names fit, and whose disks they are is known again, or those of a protected guest would be removed.
func TestDisksOfAnyName(t *testing.T) {
	const uuid = "fa634761-98f6-40c2-bc7a-8ceeb54e746e"
	for _, name := range []string{"web1", "a.b.", "web[1]*", strings.Repeat("n", 218), strings.Repeat("n", 247), strings.Repeat("東", 82)} {
		for what, s := range map[string]core.State{
			"protected": {Protections: map[string]core.Protection{"other": {Order: core.Order{UUID: "v"}}, name: {Order: core.Order{UUID: uuid}}}},
			"ended":     {Ended: map[string]core.Ended{"other": {UUID: "v"}, name: {UUID: uuid}}},
		} {
			n := &Node{Config: Config{DiskDir: t.TempDir()}, Cluster: managers{s}}
			dir := n.DisksOf(name, uuid)
			if err := os.Mkdir(dir, 0o755); err != nil || !utf8.ValidString(dir) {
				t.Errorf("%s: %v", name, err)
			}
			if guest, id, ok := n.GuestOf(dir); guest != name || id != uuid || !ok {
				t.Errorf("%s, %s: %s, %s", name, what, guest, id)
			}
		}
	}
}

// TestRelay: each direction ends by itself, and one end that breaks off ends all.
func TestRelay(t *testing.T) {
	pair := func() (here, there *net.UnixConn) {
		here, file, err := qmp.SocketPair()
		must(t, err)
		defer file.Close()
		conn, err := net.FileConn(file)
		must(t, err)
		t.Cleanup(func() { here.Close(); conn.Close() })
		return here, conn.(*net.UnixConn)
	}
	a, source := pair()
	b, target := pair()
	over := make(chan struct{})
	go func() { Relay(a, b); close(over) }()
	if _, err := source.Write([]byte("memory")); err != nil {
		t.Fatal(err)
	}
	must(t, source.CloseWrite())
	if got, err := io.ReadAll(target); err != nil || string(got) != "memory" {
		t.Errorf("%q, %v", got, err)
	}
	if _, err := target.Write([]byte("loaded")); err != nil { // the answer comes after the end
		t.Fatal(err)
	}
	target.Close()
	if got, err := io.ReadAll(source); err != nil || string(got) != "loaded" {
		t.Errorf("%q, %v", got, err)
	}
	check.Receive(t, over, "the end of the connection")
}
