// Package dashboard serves hamgr's page to a browser on the same machine, and passes the page's requests on to a node.
//
//	dashboard.go  the handler: files of the page, and requests to the API
//	guard.go      which pages of a browser may talk to it
//	own.go        which users of the machine may
//	routes.go     what is passed on
//	page/         the page: HTML, CSS and JavaScript, as they are
//
// The browser has no credentials of the cluster. Whoever holds the key in the page's address may do what the command that serves it may
// do, but never more than an operator. The package has no goroutines.
package dashboard

import (
	"cmp"
	"embed"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"net/http"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
)

//go:embed page
var files embed.FS

// maxRequest is much more than any order has.
const maxRequest = 1 << 20

// Handler serves the page, and passes its requests to /v1/… on to the node that c talks to. A browser is let in by opening /?key=KEY once.
//
// A test of the page puts it before an API that answers from a table:
//
//	api := httptest.NewServer(...)
//	page := httptest.NewServer(dashboard.Handler(client.NewClient(api.URL, nil), "secret"))
//	// and opens page.URL + "/?key=secret"
func Handler(c *client.Client, key string) http.Handler {
	page, err := fs.Sub(files, "page")
	if err != nil {
		panic(err) // "page" is no valid path
	}
	m := http.NewServeMux()
	m.Handle("/", http.FileServerFS(page))
	m.HandleFunc("/v1/", func(w http.ResponseWriter, r *http.Request) {
		refuse(w, apiv1.Failure(apiv1.CodeForbidden, "use the hamgr command on a host",
			"%s %s is not available through the dashboard", r.Method, r.URL.Path))
	})
	for _, pattern := range passedOn {
		m.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) { pass(c, w, r) })
	}
	return guarded(m, key)
}

// pass has the node answer. One that has the request wait sends nothing before its answer, so there is nothing to hand out earlier.
func pass(c *client.Client, w http.ResponseWriter, r *http.Request) {
	in, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxRequest))
	if err != nil {
		refuse(w, apiv1.Failure(apiv1.CodeBadRequest, "", "cannot read the request: %v", err))
		return
	}
	if len(in) == 0 {
		in = []byte("null")
	}
	if !json.Valid(in) {
		refuse(w, apiv1.Failure(apiv1.CodeBadRequest, "", "the request is not JSON: %.80q", in))
		return
	}
	var out json.RawMessage
	if err := c.Do(r.Context(), r.Method, r.URL.RequestURI(), json.RawMessage(in), &out); err != nil {
		e, ok := errors.AsType[*apiv1.Error](err)
		if !ok {
			e = apiv1.AsError(err)
		}
		refuse(w, e)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_, _ = w.Write(out) // to a browser that has left: nobody to tell
}

// refuse answers as the API does.
func refuse(w http.ResponseWriter, e *apiv1.Error) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(cmp.Or(e.Status(), http.StatusInternalServerError)) // a newer node has codes that this program does not know
	_ = json.NewEncoder(w).Encode(map[string]*apiv1.Error{"error": e})
}
