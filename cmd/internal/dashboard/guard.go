package dashboard

import (
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"net"
	"net/http"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// orderHeader marks the page's own orders. A form of another page cannot send it, and a script of another page has to ask first.
const orderHeader = "X-Hamgr-Page"

// policy lets the page load its own files, and nothing from elsewhere or from within its text: what a guest is called never runs.
const policy = "default-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"

// guarded lets in who has the key, and keeps the pages of others out. The files of the page are for everybody: they are hamgr's source.
func guarded(next http.Handler, key string) http.HandlerFunc {
	name := cookieName(key)
	return func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Content-Security-Policy", policy)
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("X-Frame-Options", "DENY")
		h.Set("Cross-Origin-Resource-Policy", "same-origin")
		h.Set("Referrer-Policy", "same-origin")
		h.Set("Cache-Control", "no-store")
		if at := localAddr(r); !knownHost(r.Context(), r.Host, at) {
			refuse(w, apiv1.Failure(apiv1.CodeForbidden, "open "+pageAt(at),
				"%s is not a known name of the machine that serves the dashboard", r.Host))
			return
		}
		if given := r.URL.Query().Get("key"); r.URL.Path == "/" && same(given, key) {
			http.SetCookie(w, &http.Cookie{Name: name, Value: key, Path: "/", HttpOnly: true, SameSite: http.SameSiteStrictMode})
			http.Redirect(w, r, "/", http.StatusSeeOther) // the key leaves the address, which people copy
			return
		}
		if strings.HasPrefix(r.URL.Path, "/v1/") {
			if e := stranger(r, name, key); e != nil {
				refuse(w, e)
				return
			}
		}
		next.ServeHTTP(w, r)
	}
}

// stranger says why a request is not one of the page's.
func stranger(r *http.Request, name, key string) *apiv1.Error {
	if c, err := r.Cookie(name); err != nil || !same(c.Value, key) {
		return apiv1.Failure(apiv1.CodeForbidden, "open "+pageAt(r.Host),
			"the access key is missing or has expired")
	}
	// A page on another port of this machine has the same cookies. "none" is an address that somebody has typed.
	if from := r.Header.Get("Sec-Fetch-Site"); from != "" && from != "same-origin" && from != "none" {
		return apiv1.Failure(apiv1.CodeForbidden, "", "cross-site requests are not allowed")
	}
	if r.Method != http.MethodGet && r.Header.Get(orderHeader) != "1" {
		return apiv1.Failure(apiv1.CodeForbidden, "set "+orderHeader+": 1",
			"requests that change something need the header %s", orderHeader)
	}
	return nil
}

// pageAt says what to open, with a host and port by which the browser reaches the page.
func pageAt(host string) string {
	return "http://" + host + "/?key=KEY, using the key that hamgr dashboard printed when it started"
}

// localAddr is the address at which the browser has reached this machine, with the port that it has asked for: there may be a tunnel between.
func localAddr(r *http.Request) string {
	at, _ := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	if at == nil {
		return "127.0.0.1"
	}
	if _, port, err := net.SplitHostPort(r.Host); err == nil {
		return net.JoinHostPort(at.IP.String(), port)
	}
	return at.String()
}

// nameTimeout is for a name server that is away.
const nameTimeout = 2 * time.Second

// knownHost is false for names that are not this machine's. A browser comes by such a name when somebody else's page has had it point here.
// So what counts is how the machine is called, and what the network calls its address at; not where the name leads.
func knownHost(ctx context.Context, host, at string) bool {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	if _, err := netip.ParseAddr(strings.Trim(host, "[]")); err == nil || host == "localhost" {
		return true
	}
	own, _ := os.Hostname()
	short, _, _ := strings.Cut(own, ".")
	names := []string{own, short, short + ".local"}
	is := func(name string) bool {
		return strings.EqualFold(strings.TrimSuffix(name, "."), strings.TrimSuffix(host, "."))
	}
	if slices.ContainsFunc(names, is) {
		return true
	}
	ip, _, err := net.SplitHostPort(at)
	if a, _ := netip.ParseAddr(ip); err != nil || a.IsLoopback() { // some machines have names of others there, to block them
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, nameTimeout)
	defer cancel()
	names, _ = net.DefaultResolver.LookupAddr(ctx, ip)
	return slices.ContainsFunc(names, is)
}

// cookieName differs for each key: a browser has one jar for all ports of a machine, and there may be a page for another cluster.
func cookieName(key string) string {
	sum := sha256.Sum256([]byte("cookie of " + key))
	return "hamgr-" + hex.EncodeToString(sum[:4])
}

func same(given, key string) bool {
	return subtle.ConstantTimeCompare([]byte(given), []byte(key)) == 1
}
