package command

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/http/cookiejar"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/test/check"
)

func TestDashboard(t *testing.T) {
	n := newNode(t)
	n.Answers["GET /v1/nodes"] = []any{[]apiv1.NodeStatus{}}
	n.Answers["GET /v1/status"] = []any{apiv1.Status{Node: "h1"}}
	n.Want(t, 2, "", "refusing to listen on 192.0.2.1:7401: other machines can reach it", "dashboard", "--no-browser", "--listen", "192.0.2.1:7401")
	n.Want(t, 2, "", "--listen 7401:", "dashboard", "--no-browser", "--listen", "7401")

	ctx, stop := context.WithCancel(t.Context())
	out, in := io.Pipe()
	var errOut bytes.Buffer
	ended := make(chan int)
	go func() {
		ended <- run(ctx, []string{"dashboard", "--no-browser", "--listen", "127.0.0.1:0", "-o", "json", "--url", n.URL}, in, &errOut)
	}()
	var page struct{ URL string }
	if err := json.NewDecoder(out).Decode(&page); err != nil {
		t.Fatal(err)
	}
	jar, _ := cookiejar.New(nil)
	browser := &http.Client{Jar: jar, Timeout: check.Patience}
	at, _, _ := strings.Cut(page.URL, "?")
	for _, c := range []struct{ url, want string }{{page.URL, "<html"}, {at + "v1/status", `"node":"h1"`}} {
		r, err := browser.Get(c.url)
		if err != nil {
			t.Fatal(err)
		}
		body, _ := io.ReadAll(r.Body)
		r.Body.Close()
		if r.StatusCode != http.StatusOK || !strings.Contains(string(body), c.want) {
			t.Errorf("%s: got %s %s, want 200 and %q", c.url, r.Status, body, c.want)
		}
	}
	stop()
	if code := check.Receive(t, ended, "the end of hamgr dashboard"); code != 0 || errOut.Len() > 0 {
		t.Errorf("got exit code %d and %q, want 0 and no error", code, errOut.String())
	}
}

// TestSayRefused checks that each rejected user is reported once, by name.
func TestSayRefused(t *testing.T) {
	var errOut bytes.Buffer
	refused := (&App{ErrOut: &errOut}).reportRejected("dashboard")
	for _, user := range []int{0, 4_000_000, 0} {
		refused(user)
	}
	want := "hamgr: rejected a connection from local user root, who must run their own hamgr dashboard\n" +
		"hamgr: rejected a connection from local user 4000000, who must run their own hamgr dashboard\n"
	if errOut.String() != want {
		t.Errorf("got %q, want %q", errOut.String(), want)
	}
}
