package client_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/core"
)

// newServer starts a stand-in for a hamgr host. It uses plain HTTP, so the examples need no certificate. With a real
// host, pass an https URL and a function that calls identity.LoadUser.
func newServer() *httptest.Server {
	mux := http.NewServeMux()
	respond := func(pattern string, status int, body string) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(status)
			fmt.Fprint(w, body)
		})
	}
	respond("GET /v1/status", http.StatusOK, `{"node": "h1", "leader": "h1", "index": 7,
		"protections": [{"domain": "web1", "phase": "protected", "primary": "h1", "backup": "h2"}]}`)
	respond("POST /v1/protections", http.StatusOK,
		`{"domain": "db1", "phase": "syncing", "primary": "h1", "backup": "h3"}`)
	respond("DELETE /v1/protections/mail1", http.StatusNotFound,
		`{"error": {"code": "not-found", "message": "mail1 is not protected", "advice": "run hamgr status"}}`)
	return httptest.NewServer(mux)
}

// This example lists the protected guests, and evaluates the cluster's health as "hamgr status --check" does.
func ExampleClient_Status() {
	server := newServer()
	defer server.Close()

	c := client.NewClient(server.URL, nil)
	status, err := c.Status(context.Background())
	if err != nil {
		log.Print(err)
		return
	}
	for _, p := range status.Protections {
		fmt.Printf("%s is %s: it runs on %s, and its replica is on %s\n", p.Domain, p.Phase, p.Primary, p.Backup)
	}
	health, err := status.Health("")
	if err != nil {
		log.Print(err)
		return
	}
	fmt.Println(health.Text)
	// Output:
	// web1 is protected: it runs on h1, and its replica is on h2
	// healthy; protected guests: 1
}

// Do can call any route. This example protects a guest.
func ExampleClient_Do() {
	server := newServer()
	defer server.Close()

	c := client.NewClient(server.URL, nil)
	request := apiv1.ProtectRequest{Domain: "db1", Mode: core.ModeRestart}
	var response apiv1.Protected
	if err := c.Do(context.Background(), http.MethodPost, "/v1/protections", request, &response); err != nil {
		log.Print(err)
		return
	}
	fmt.Println(response.Domain, "is", response.Phase, "to", response.Backup)
	// Output: db1 is syncing to h3
}

// A failed request returns an *apiv1.Error. Match its code, because messages can change between versions.
func ExampleClient_Do_error() {
	server := newServer()
	defer server.Close()

	c := client.NewClient(server.URL, nil)
	err := c.Do(context.Background(), http.MethodDelete, "/v1/protections/mail1", nil, nil)
	if e, ok := errors.AsType[*apiv1.Error](err); ok && e.Code == apiv1.CodeNotFound {
		fmt.Printf("%s; %s\n", e.Message, e.Advice)
	}
	// Output: mail1 is not protected; run hamgr status
}

// A client for several hosts switches to the next one when a host is down.
func ExampleNewHosts() {
	down, up := newServer(), newServer()
	down.Close()
	defer up.Close()

	hosts := client.NewHosts([]string{down.URL, up.URL}, nil)
	hosts.OnSwitch = func(_, _ string) { fmt.Println("switched to another host") }
	status, err := hosts.Client().Status(context.Background())
	if err != nil {
		log.Print(err)
		return
	}
	fmt.Println("the leader is", status.Leader)
	// Output:
	// switched to another host
	// the leader is h1
}
