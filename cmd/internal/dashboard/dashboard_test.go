package dashboard

import (
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
)

const secret = "a-key-of-this-test"

// asked records the requests that the dashboard has sent to its node.
type asked struct{ list []string }

// newPage returns a dashboard whose node records all requests, and rejects guests named "none".
func newPage(t *testing.T) (h http.Handler, node *asked) {
	node = &asked{}
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		node.list = append(node.list,
			strings.TrimSpace(r.Method+" "+r.URL.RequestURI()+" "+strings.TrimPrefix(string(body), "null")))
		if strings.Contains(r.URL.Path, "none") {
			w.WriteHeader(http.StatusNotFound)
			json.NewEncoder(w).Encode(map[string]any{"error": apiv1.Failure("from-the-future", "look elsewhere",
				"there is no such guest")})
			return
		}
		io.WriteString(w, `{"node": "h1"}`)
	}))
	t.Cleanup(s.Close)
	return Handler(client.NewClient(s.URL, nil), secret), node
}

// fromPage returns a request as the dashboard's script would send it.
func fromPage(method, path, body string) *http.Request {
	r := httptest.NewRequest(method, "http://127.0.0.1:7401"+path, strings.NewReader(body))
	r.AddCookie(&http.Cookie{Name: cookieName(secret), Value: secret})
	r.Header.Set("Sec-Fetch-Site", "same-origin")
	r.Header.Set(csrfHeader, "1")
	return r
}

func answer(h http.Handler, r *http.Request) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w
}

// TestStrangersAreRefused sends requests that each lack one of the dashboard's credentials.
func TestStrangersAreRefused(t *testing.T) {
	h, node := newPage(t)
	for name, change := range map[string]func(*http.Request){
		"no cookie":               func(r *http.Request) { r.Header.Del("Cookie") },
		"another key":             func(r *http.Request) { r.Header.Set("Cookie", cookieName(secret)+"=guessed") },
		"a name that points here": func(r *http.Request) { r.Host = "rebound.example:7401" },
		"a name like this machine's": func(r *http.Request) {
			own, _ := os.Hostname()
			r.Host = own + ".rebound.example:7401"
		},
		"a page of another site":     func(r *http.Request) { r.Header.Set("Sec-Fetch-Site", "cross-site") },
		"a page on another port":     func(r *http.Request) { r.Header.Set("Sec-Fetch-Site", "same-site") },
		"an order of a form":         func(r *http.Request) { r.Header.Del(csrfHeader) },
		"the secrets of the cluster": func(r *http.Request) { r.Method, r.URL.Path = "GET", "/v1/state" },
		"a guest's definition": func(r *http.Request) {
			r.Method, r.URL.Path = "GET", "/v1/agent/domains/web1/definition"
		},
		"a command for the managers": func(r *http.Request) { r.URL.Path = "/v1/propose" },
	} {
		r := fromPage("POST", "/v1/protections", `{"domain":"web1"}`)
		change(r)
		w := answer(h, r)
		if w.Code != http.StatusForbidden || !strings.Contains(w.Body.String(), `"forbidden"`) {
			t.Errorf("%s: got %d %s, want 403", name, w.Code, w.Body)
		}
	}

	if w := answer(h, fromPage("GET", "/metrics", "")); w.Code != http.StatusNotFound {
		t.Error("what is not below /v1/ is not passed on:", w.Code, w.Body)
	}
	if len(node.list) > 0 {
		t.Errorf("the node was asked %q", node.list)
	}
}

// TestKey checks that the key is removed from the URL, and stored in a cookie that scripts cannot read and other sites
// cannot send.
func TestKey(t *testing.T) {
	h, _ := newPage(t)
	w := answer(h, httptest.NewRequest("GET", "http://localhost:9000/?key="+secret, nil))
	set := w.Header().Get("Set-Cookie")
	if w.Code != http.StatusSeeOther || w.Header().Get("Location") != "/" || !strings.Contains(set, secret) ||
		!strings.Contains(set, "HttpOnly") || !strings.Contains(set, "SameSite=Strict") {
		t.Errorf("got %d %v, want a redirect to / with a strict, HTTP-only cookie", w.Code, w.Header())
	}
	w = answer(h, httptest.NewRequest("GET", "http://127.0.0.1:7401/?key=guessed", nil))
	if w.Header().Get("Set-Cookie") != "" {
		t.Errorf("got the headers %v, want no cookie", w.Header())
	}
	w = answer(h, httptest.NewRequest("GET", "http://[::1]:7401/", nil))
	if w.Code != http.StatusOK || !strings.Contains(w.Body.String(), "<html") {
		t.Errorf("got %d %s, want 200 and the page", w.Code, w.Body)
	}
	for name, want := range map[string]string{
		"Content-Security-Policy": "default-src 'self';", "X-Content-Type-Options": "nosniff",
		"X-Frame-Options": "DENY",
	} {
		if got := w.Header().Get(name); !strings.HasPrefix(got, want) || strings.Contains(got, "unsafe") {
			t.Errorf("got %s: %q, want the prefix %q and nothing unsafe", name, got, want)
		}
	}
}

// TestPassedOn checks that the proxy forwards no route that is undocumented or reserved for root.
func TestPassedOn(t *testing.T) {
	least := map[string]string{}
	for _, table := range []string{"api/routes.go", "scale/addon.go"} {
		text, err := os.ReadFile("../../../hamgr/" + table)
		if err != nil {
			t.Fatal(err)
		}
		for _, l := range regexp.MustCompile(`"([A-Z]+ /v1/\S+)", (?:\w+\.)?(\w+),`).FindAllStringSubmatch(string(text),
			-1) {
			least[l[1]] = strings.ToLower(l[2])
		}
	}
	for _, request := range proxiedRoutes {
		if who := least[request]; who != "viewer" && who != "operator" {
			t.Errorf("%s: got the role %q, want viewer or operator", request, who)
		}
	}
}

// TestNames checks that the dashboard can be opened by the machine's name, and that a rejected request is told which
// URL to use.
func TestNames(t *testing.T) {
	h, _ := newPage(t)
	own, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ host, cookie, want string }{
		{own + ":7401", secret, `"h1"`},
		{strings.ToUpper(own) + ".local:7401", secret, `"h1"`},
		{own, "of an earlier start", "open http://" + own + "/?key="},
		{"rebound.example:8000", secret, "open http://127.0.0.2:8000/?key="},
	} {
		r := fromPage("GET", "/v1/status", "")
		r.Host = c.host
		r.Header.Set("Cookie", cookieName(c.cookie)+"="+c.cookie)
		r = r.WithContext(context.WithValue(r.Context(), http.LocalAddrContextKey,
			&net.TCPAddr{IP: net.IPv4(127, 0, 0, 2), Port: 7401}))
		if w := answer(h, r); !strings.Contains(w.Body.String(), c.want) {
			t.Errorf("%s: got %d %s, want %q", c.host, w.Code, w.Body, c.want)
		}
	}
}
