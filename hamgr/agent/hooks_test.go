package agent

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/hooks"
	"github.com/hamgr/hamgr/test/check"
)

// hostWithHook returns the agent of h1, and the path of its hook, which has the given text.
func hostWithHook(t *testing.T, text string) (*Agent, string) {
	previous := hooks.Dir
	hooks.Dir = t.TempDir()
	t.Cleanup(func() { hooks.Dir = previous })
	path := filepath.Join(hooks.Dir, "qemu")
	check.Must(t, os.WriteFile(path, []byte(text), 0o755))
	return &Agent{node: &node.Node{Config: node.Config{Name: "h1"}}}, path
}

func TestHookThatIgnoresTheMarkIsARisk(t *testing.T) {
	for _, c := range []struct {
		text, accepted string
		want           bool
	}{
		{"true", core.RiskClock, true},
		{"true", core.RiskHooks, false},
		{`grep 'state="waiting"' || [ $2 = start ]`, "", true},
		{`grep 'state="waiting"' || [ $2 = started ]`, "", false},
	} {
		a, path := hostWithHook(t, c.text)
		a.node.SetAccepted([]string{c.accepted})
		got, err := a.HookRisks(t.Context())
		check.Must(t, err)
		if c.want && !strings.Contains(strings.Join(got.Texts(), ""), "operation started") {
			t.Errorf("%+v: got %+v, want advice about started", c, got)
		}
		if hasFindingCode(got, core.RiskHooks) != c.want ||
			c.want && !strings.HasPrefix(got[0].Message, "on h1, libvirt's hook "+path+" would") {
			t.Errorf("%+v: got %+v", c, got)
		}
	}

	a, path := hostWithHook(t, "true")
	check.Must(t, os.Symlink("qemu.d", path+".d"))
	if got := a.hookEffect(); !strings.Contains(got, "qemu.d (unreadable), "+path) {
		t.Errorf("got %q, want the directory and the hook", got)
	}
}

func TestHookIsAProblemOnlyForGuestsWithoutConsent(t *testing.T) {
	a, path := hostWithHook(t, "true")
	s := core.State{Protections: map[string]core.Protection{
		"accepts":  {Order: core.Order{Mode: core.Buffer, Accept: []string{core.RiskHooks}}},
		"boots":    {Order: core.Order{Mode: core.ModeRestart}},
		"function": {Order: core.Order{Mode: core.Buffer, Function: true}},
	}}
	if got := a.hookProblem(s); got != "" {
		t.Errorf("got %q, want no problem", got)
	}
	for _, name := range []string{"web2", "web1", "web3"} {
		s.Protections[name] = core.Protection{Order: core.Order{Mode: core.Buffer}}
	}
	if got := a.hookProblem(s); !strings.Contains(got, path) || !strings.Contains(got, "such as web1;") {
		t.Errorf("got %q, want the hook and web1", got)
	}
}

func TestHookThatComesAndGoesIsReportedOnce(t *testing.T) {
	a, path := hostWithHook(t, "true")
	s := core.State{Protections: map[string]core.Protection{"web1": {Order: core.Order{Mode: core.Buffer}}}}
	synctest.Test(t, func(t *testing.T) {
		var reports []bool
		a.node.ReportProblem = func(_, problem string) { reports = append(reports, problem != "") }
		ctx, cancel := context.WithTimeout(t.Context(), 10*hookInterval)
		defer cancel()
		time.AfterFunc(5*hookInterval+time.Second, func() { check.Must(t, os.Remove(path)) })
		a.watchHooks(ctx, func() core.State { return s })
		if !slices.Equal(reports, []bool{true, false}) {
			t.Errorf("got the reports %v, want a problem and its end", reports)
		}
	})
}

func TestHooksAreNotWatchedIfNobodyListens(t *testing.T) {
	a, _ := hostWithHook(t, "true")
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*hookInterval)
		defer cancel()
		a.watchHooks(ctx, func() core.State {
			t.Error("the hooks were examined")
			return core.State{}
		})
	})
}
