package api

import (
	"net"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/transport"
	"github.com/hamgr/hamgr/test/check"
)

// TestUsers: a user is known until they are removed.
func TestUsers(t *testing.T) {
	w := newWorld(t, "h1", "h1")
	c := w.client("h1")
	do := func(method, path string, in, out any) error { return c.Do(t.Context(), method, path, in, out) }
	if err := do("POST", "/v1/users", apiv1.User{Name: "alice", Role: "root", Certificate: "f"}, nil); err == nil {
		t.Error("a role that there is not")
	}
	if err := do("POST", "/v1/users", apiv1.User{Name: "alice", Role: apiv1.Viewer, Certificate: "f"}, nil); err != nil {
		t.Fatal(err)
	}
	var all []apiv1.User
	if err := do("GET", "/v1/users", nil, &all); err != nil || len(all) != 1 || all[0] != (apiv1.User{Name: "alice", Role: apiv1.Viewer}) {
		t.Errorf("%v, %v", all, err)
	}
	if err := do("DELETE", "/v1/users/alice", nil, nil); err != nil {
		t.Error(err)
	}
	if s := w.nodes["h1"].server.Cluster.State(); s.Admits("viewer/alice", "f") {
		t.Error("a removed user is admitted")
	}
	if err := do("DELETE", "/v1/users/alice", nil, nil); err == nil || apiv1.AsError(err).Code != apiv1.CodeNotFound {
		t.Errorf("removed again: %v", err)
	}
}

// TestConnContext: root is not limited, and neither is another node.
func TestConnContext(t *testing.T) {
	check.NeedRoot(t)
	ln, err := transport.ListenSocket(t.TempDir() + "/s")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	there, err := transport.DialSocket(t.Context(), ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer there.Close()
	here, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer here.Close()
	a, b := net.Pipe()
	defer a.Close()
	defer b.Close()
	for _, conn := range []net.Conn{here, a} {
		if ConnContext(t.Context(), conn).Value(callerKey{}) != nil {
			t.Errorf("%T is limited", conn)
		}
	}
}
