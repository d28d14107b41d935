package client

import (
	"encoding/json"
	"fmt"
	"net/http"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/test/check"
)

func TestCheckGuestSendsItsOptions(t *testing.T) {
	echo, _ := fakeHost(t, func(w http.ResponseWriter, r *http.Request) {
		_ = json.NewEncoder(w).Encode([]apiv1.CheckResult{{Name: apiv1.GuestRow("web1"), Detail: r.URL.RawQuery}})
	})
	for name, c := range map[string]struct {
		options CheckOptions
		want    string
	}{
		"none":        {want: "domain=web1"},
		"measure":     {options: CheckOptions{Measure: true}, want: "domain=web1&measure"},
		"copy shared": {options: CheckOptions{CopyShared: true}, want: "domain=web1&copy-shared"},
		"both":        {options: CheckOptions{Measure: true, CopyShared: true}, want: "domain=web1&measure&copy-shared"},
	} {
		t.Run(name, func(t *testing.T) {
			rows, err := NewClient(echo.URL, nil).CheckGuestWith(t.Context(), "web1", c.options)
			check.Must(t, err)
			if got := rows[0].Detail; got != c.want {
				t.Errorf("got the query %q, want %q", got, c.want)
			}
		})
	}
}

func TestCheckGuestNoticesThatAnOlderNodeIgnoresTheMode(t *testing.T) {
	guest := apiv1.CheckResult{Name: apiv1.GuestRow("web1")}
	for want, response := range map[string]any{
		"<nil>": []apiv1.CheckResult{guest, {Name: apiv1.ModeRow}},
		"hamgr on h2 is too old to check a mode for a guest": []apiv1.CheckResult{guest},
		"hamgr on h2 is too old to check a guest":            []apiv1.CheckResult{},
	} {
		host, _ := fakeHost(t, func(w http.ResponseWriter, r *http.Request) {
			if r.URL.RawQuery != "domain=web1&measure&mode=restart" {
				healthyHost(w, r)
				return
			}
			_ = json.NewEncoder(w).Encode(response)
		})
		_, err := NewClient(host.URL, nil).CheckGuestWith(t.Context(), "web1", CheckOptions{Measure: true, Mode: "restart"})
		if got := fmt.Sprint(err); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
