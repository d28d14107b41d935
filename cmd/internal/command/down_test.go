package command

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/commandtest"
)

func TestWarnIfDown(t *testing.T) {
	n := newNode(t)
	for _, c := range []struct {
		status      any
		guest, want string
	}{
		{commandtest.Protection(core.Lost, 1, nil), "web1", "warning: web1 is down (lost)\n"},
		{commandtest.Protection(core.Lost, 1, nil), "db1", ""},
		{commandtest.Protection(core.Solo, 1, nil), "web1", ""},
		{apiv1.Failure(apiv1.CodeUnreachable, "", "nobody answers"), "web1", ""},
	} {
		var errOut strings.Builder
		a := &App{URL: n.URL, ErrOut: &errOut}
		n.Answers["GET /v1/status"] = []any{c.status}
		if a.WarnIfDown(t.Context(), c.guest); errOut.String() != c.want {
			t.Errorf("%+v: got %q", c, &errOut)
		}
	}
}
