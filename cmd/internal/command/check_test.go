package command

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

func TestCheckPassesItsOptionsOn(t *testing.T) {
	n := newNode(t)
	echo := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_ = json.NewEncoder(w).Encode([]apiv1.CheckResult{{Name: apiv1.GuestRow("web1"), OK: true, Detail: r.URL.RawQuery + "."}})
	}))
	defer echo.Close()
	n.URL = echo.URL

	for line, want := range map[string]string{
		"check web1": "domain=web1&measure.",
		"check web1 --measure=false --copy-shared": "domain=web1&copy-shared.",
	} {
		n.Want(t, 0, want, "", strings.Fields(line)...)
	}
	n.Want(t, 2, "", "--copy-shared needs a guest", "check", "--copy-shared")
}
