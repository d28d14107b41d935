package node

import (
	"io"
	"net"
	"testing"

	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/test/check"
)

// Each direction can be closed on its own, but an error in one ends both.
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
