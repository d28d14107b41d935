//go:build soak

package testbed

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/netspace"
)

// startEdited starts a guest on h1, after a sed script has changed its definition.
func startEdited(t *testing.T, b *Bed, script string) {
	t.Helper()
	must(t, b.WriteDomain(b.g1(128)))
	onHost(t, b, "h1", `sed '`+script+`' /opt/hamgr/guest/g1.xml >/tmp/g1.xml && virsh -q define /tmp/g1.xml && virsh -q start g1`)
	must(t, b.WaitPing(t.Context(), guestAddr))
}

func withDisplay(kind string) string {
	return `s|</devices>|<graphics type="` + kind + `" port="5900" listen="127.0.0.1"/><video><model type="vga"/></video>&|`
}

// dialDisplay connects to a port on a host's loopback interface.
func dialDisplay(t *testing.T, b *Bed, host string, port int) (conn net.Conn) {
	t.Helper()
	until(t, b, func() (err error) {
		conn, err = netspace.Dial(t.Context(), b.Host(host).Pid(), "tcp", fmt.Sprint("127.0.0.1:", port))
		return err
	})
	t.Cleanup(func() { conn.Close() })
	must(t, conn.SetDeadline(time.Now().Add(5*time.Minute)))
	return conn
}

// converse sends a request, and reads a reply of a fixed size.
func converse(t *testing.T, conn net.Conn, request []byte, size int) []byte {
	t.Helper()
	_, err := conn.Write(request)
	must(t, err)
	reply := make([]byte, size)
	_, err = io.ReadFull(conn, reply)
	must(t, err)
	return reply
}

func typedAtGuest(t *testing.T, b *Bed) (text string) {
	t.Helper()
	until(t, b, func() error {
		reply, err := b.Get(t.Context(), "/typed")
		if err != nil {
			return err
		}
		return json.Unmarshal([]byte(reply), &text)
	})
	return text
}

// TestNoKeyIsLost types through the remote client while a busy guest is checkpointed, moved and synced again.
func TestNoKeyIsLost(t *testing.T) {
	b := own(t, Options{Hosts: 3, Config: slowHosts, Programs: []string{"cmd/hamgr-client"}}, 3)
	startEdited(t, b, withDisplay("vnc"))
	typedAtGuest(t, b)
	traffic := protect(t, b)
	remote := "/opt/hamgr/bin/hamgr-client " + strings.Join(user(t, b, "typist", "--role", "operator"), " ")
	awaitOn(t, b, "client", remote+" status")
	onHost(t, b, "client", "setsid -f "+remote+" console g1 --vnc --listen 127.0.0.1:5901 </dev/null >/tmp/vnc 2>&1")
	viewer := dialDisplay(t, b, "client", 5901)
	converse(t, viewer, []byte("RFB 003.008\n\x01\x01"), 12+2+4+24)

	before, moved, sent := protectedNow(t, b), make(chan error, 1), ""
	pace := time.NewTicker(35 * time.Millisecond)
	defer pace.Stop()
	typeLetters := func() {
		for letter := byte('a'); letter <= 'y'; letter++ {
			for _, down := range []byte{1, 0} {
				converse(t, viewer, []byte{4, down, 0, 0, 0, 0, 0, letter}, 0)
				check.Receive(t, pace.C, "the time for the next key")
			}
			sent += string(letter)
		}
	}
	for range 6 {
		typeLetters()
	}
	go func() {
		_, err := b.Tell(t.Context(), "h3", "move", "g1", "--yes")
		moved <- err
	}()
	for len(moved) == 0 {
		typeLetters()
	}
	must(t, check.Receive(t, moved, "the move ends"))
	if now := protectedAfter(t, b, before.Generation); now.Primary == before.Primary {
		t.Fatalf("got the guest on %s, want it on another host", now.Primary)
	}
	typeLetters()
	converse(t, viewer, []byte{4, 1, 0, 0, 0, 0, 0, 'z', 4, 0, 0, 0, 0, 0, 0, 'z'}, 0)
	var got string
	until(t, b, func() error {
		if got = typedAtGuest(t, b); !strings.HasSuffix(got, "z") {
			return fmt.Errorf("got only %q; the console says %s", got, saidOn(t, b, "client", "cat /tmp/vnc"))
		}
		return nil
	})
	if t.Logf("%d letters were typed", len(sent)+1); got != sent+"z" {
		t.Errorf("got %d letters, want %d:\n%s", len(got), len(sent)+1, got)
	}
	verdict(t, traffic)
}
