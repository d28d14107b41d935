package console

import (
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/test/check"
)

// movingDisplay is the API of a guest that moves when its first console receives a "!".
type movingDisplay struct {
	refusal string // the error code for that input

	mu       sync.Mutex
	consoles []string // the input that each has accepted
	moving   bool
}

func (d *movingDisplay) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var q apiv1.ConsoleRequest
	_ = json.NewDecoder(r.Body).Decode(&q)
	var reply any
	reply, failure := d.answer(q)
	if failure != nil {
		w.WriteHeader(failure.Status())
		reply = map[string]any{"error": failure}
	}
	_ = json.NewEncoder(w).Encode(reply)
}

func (d *movingDisplay) answer(q apiv1.ConsoleRequest) (apiv1.Console, *apiv1.Error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	id, _ := strconv.Atoi(q.ID)
	switch {
	case q.ID == "":
		d.consoles = append(d.consoles, "")
		return apiv1.Console{ID: strconv.Itoa(len(d.consoles) - 1)}, nil
	case id == 0 && strings.Contains(string(q.Input), "!"):
		d.moving = true
		return apiv1.Console{}, apiv1.Failure(d.refusal, "", "refused")
	case id == 0 && d.moving:
		return apiv1.Console{}, apiv1.Failure(apiv1.CodeMoving, "", "it is moving")
	case id == 1: // It was opened too early, on the old host.
		return apiv1.Console{}, apiv1.Failure(apiv1.CodeConflict, "", "the console was closed")
	}
	d.consoles[id] += string(q.Input)
	return apiv1.Console{ID: q.ID}, nil
}

func (d *movingDisplay) received() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return strings.Join(d.consoles, "|")
}

func listenUnix(t *testing.T) net.Listener {
	listener, err := net.Listen("unix", filepath.Join(t.TempDir(), "s"))
	check.Must(t, err)
	t.Cleanup(func() { listener.Close() })
	return listener
}

func serveDisplayAPI(t *testing.T, d *movingDisplay) *client.Client {
	server := &httptest.Server{Listener: listenUnix(t), Config: &http.Server{Handler: d}}
	server.Start()
	t.Cleanup(server.Close)
	return client.NewSocketClient(server.Listener.Addr().String())
}

// viewAcrossAMove sends first, "!" and, once it has been disconnected, "c". It returns the warnings.
func viewAcrossAMove(t *testing.T, d *movingDisplay, first string) string {
	remote := remoteConsole{client: serveDisplayAPI(t, d), guest: "web1", vnc: true}
	listener := listenUnix(t)
	viewer, err := net.Dial("unix", listener.Addr().String())
	check.Must(t, err)
	defer viewer.Close()
	accepted, err := listener.Accept()
	check.Must(t, err)
	_, err = io.WriteString(viewer, first)
	check.Must(t, err)

	var warnings strings.Builder
	done := make(chan struct{})
	go func() {
		defer close(done)
		(&app{&command.App{ErrOut: &warnings}}).serveViewer(t.Context(), remote, accepted)
	}()
	check.Until(t, "the first input arrives", func() bool { return d.received() == first })
	_, err = io.WriteString(viewer, "!")
	check.Must(t, err)
	go func() {
		_, _ = io.Copy(io.Discard, viewer)
		_, _ = io.WriteString(viewer, "c") // It fails if the input does not follow the guest.
		viewer.Close()
	}()
	check.Receive(t, done, "the viewer is disconnected")
	return warnings.String()
}

func TestViewerInputFollowsAMove(t *testing.T) {
	d := &movingDisplay{refusal: apiv1.CodeMoving}
	warnings := viewAcrossAMove(t, d, "ab")
	if got, want := d.received(), "ab||"+rfbHello+"!c"; got != want {
		t.Errorf("got the input %q, want %q", got, want)
	}
	if strings.Count(warnings, "\n") != 1 {
		t.Errorf("got the warnings %q, want one about the move", warnings)
	}
}

func TestViewerInputIsNotContinuedIfThatIsUnsafe(t *testing.T) {
	for name, c := range map[string]struct{ refusal, first string }{
		"a key may be lost":            {apiv1.CodeUnknown, "ab"},
		"a message may be cut in half": {apiv1.CodeMoving, strings.Repeat("a", chunkSize)},
	} {
		d := &movingDisplay{refusal: c.refusal}
		warnings := viewAcrossAMove(t, d, c.first)
		if got := d.received(); got != c.first || !strings.Contains(warnings, "was disconnected") {
			t.Errorf("%s: got the input %q and the warnings %q, want a disconnection", name, got, warnings)
		}
	}
}

func TestViewerInputOutlastsItsRelayAndAPause(t *testing.T) {
	d := &movingDisplay{consoles: []string{""}}
	remote := remoteConsole{client: serveDisplayAPI(t, d), guest: "web1", vnc: true, unsent: &unsentInput{}}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if err := remote.send(ended, "0", []byte("a")); err != nil || d.received() != "a" {
		t.Errorf("got the input %q and error %v, want the request to be completed", d.received(), err)
	}
	key := apiv1.ConsoleRequest{Input: []byte("a")}
	if got := remote.timeout(key); got <= apiv1.MaxInputDelay {
		t.Errorf("got a timeout of %v, which is shorter than the host may hold a key", got)
	}
	if remote.timeout(apiv1.ConsoleRequest{}) != command.ResponseTimeout || (remoteConsole{}).timeout(key) != command.ResponseTimeout {
		t.Error("a dead host would be noticed late")
	}
}
