package dashboard

import (
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"net"
	"net/http"
	"strings"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// csrfHeader must be set on requests that change something. A form on another site cannot send it, and a script on
// another site would need a CORS preflight, which fails.
const csrfHeader = "X-Hamgr-Page"

// contentSecurityPolicy allows only the dashboard's own files and no inline scripts, so that text such as a guest's
// name can never run as code.
const contentSecurityPolicy = "default-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"

// guarded wraps next so that API requests need the access key and must come from the dashboard itself. The static files
// need no key, because they are part of hamgr's public source code.
func guarded(next http.Handler, key string) http.HandlerFunc {
	cookie := cookieName(key)
	return func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Content-Security-Policy", contentSecurityPolicy)
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("X-Frame-Options", "DENY")
		h.Set("Cross-Origin-Resource-Policy", "same-origin")
		h.Set("Referrer-Policy", "same-origin")
		h.Set("Cache-Control", "no-store")
		if local := localAddr(r); !knownHost(r.Context(), r.Host, local) {
			writeError(w, apiv1.Failure(apiv1.CodeForbidden, "open "+loginURLAdvice(local),
				"%s is not a known name of the machine that serves the dashboard", r.Host))
			return
		}

		if given := r.URL.Query().Get("key"); r.URL.Path == "/" && keyMatches(given, key) {
			http.SetCookie(w, &http.Cookie{
				Name: cookie, Value: key, Path: "/", HttpOnly: true, SameSite: http.SameSiteStrictMode,
			})
			http.Redirect(w, r, "/", http.StatusSeeOther) // removes the key from the URL, which users may share
			return
		}

		if strings.HasPrefix(r.URL.Path, "/v1/") {
			if e := authorize(r, cookie, key); e != nil {
				writeError(w, e)
				return
			}
		}
		next.ServeHTTP(w, r)
	}
}

// authorize returns an error unless the request has the access key in the named cookie and comes from the dashboard.
func authorize(r *http.Request, cookie, key string) *apiv1.Error {
	if c, err := r.Cookie(cookie); err != nil || !keyMatches(c.Value, key) {
		return apiv1.Failure(apiv1.CodeForbidden, "open "+loginURLAdvice(r.Host),
			"the access key is missing or has expired")
	}
	// Pages on other ports of this machine receive the same cookies. "none" means that the user typed the URL.
	if from := r.Header.Get("Sec-Fetch-Site"); from != "" && from != "same-origin" && from != "none" {
		return apiv1.Failure(apiv1.CodeForbidden, "", "cross-site requests are not allowed")
	}
	if r.Method != http.MethodGet && r.Header.Get(csrfHeader) != "1" {
		return apiv1.Failure(apiv1.CodeForbidden, "set "+csrfHeader+": 1",
			"requests that change something need the header %s", csrfHeader)
	}
	return nil
}

// loginURLAdvice tells the user which URL to open. host is the host and port that the browser connects to.
func loginURLAdvice(host string) string {
	return "http://" + host + "/?key=KEY, using the key that hamgr dashboard printed when it started"
}

// localAddr returns the IP address on which the request arrived, with the port that the browser asked for. That port
// differs from the listener's if the connection is forwarded.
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

// cookieName derives the name of the cookie from the key. A browser shares cookies between all ports of a machine, and
// another port may serve the dashboard of another cluster.
func cookieName(key string) string {
	sum := sha256.Sum256([]byte("cookie of " + key))
	return "hamgr-" + hex.EncodeToString(sum[:4])
}

func keyMatches(given, key string) bool {
	return subtle.ConstantTimeCompare([]byte(given), []byte(key)) == 1
}
