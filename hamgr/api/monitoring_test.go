package api

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

// monitoring has the alerts and the dashboard that are installed with hamgr.
const monitoring = "../../cmd/hamgr/package/monitoring/"

// TestMonitoringNamesMetrics: a name that there is not makes an alert that never comes.
func TestMonitoringNamesMetrics(t *testing.T) {
	read := func(path string) string {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	var there []string
	for _, found := range regexp.MustCompile(`desc\("([a-z0-9_]+)"`).FindAllStringSubmatch(read("metrics.go"), -1) {
		there = append(there, "hamgr_"+found[1])
	}
	dashboard := read(monitoring + "dashboard.json")
	if !json.Valid([]byte(dashboard)) {
		t.Error("the dashboard is not JSON")
	}
	for file, text := range map[string]string{"alerts.yaml": read(monitoring + "alerts.yaml"), "dashboard.json": dashboard} {
		used := regexp.MustCompile(`hamgr_[a-z0-9_]+`).FindAllString(text, -1)
		if len(used) < 10 {
			t.Errorf("%s uses %d metrics only", file, len(used))
		}
		for _, name := range used {
			if !slices.Contains(there, name) {
				t.Errorf("%s uses %s, which there is not", file, name)
			}
		}
	}
}

// TestAlerts has Prometheus' own tool look at the alerts, and at what they say of some clusters.
func TestAlerts(t *testing.T) {
	if _, err := exec.LookPath("promtool"); err != nil {
		t.Skip("make test fetches promtool, which is not here")
	}
	for _, args := range [][]string{{"check", "rules", "alerts.yaml"}, {"test", "rules", "alerts_test.yaml"}} {
		c := exec.CommandContext(t.Context(), "promtool", args...)
		c.Dir = monitoring
		if out, err := c.CombinedOutput(); err != nil {
			t.Errorf("promtool %v: %v\n%s", args, err, out)
		}
	}
}

// alarmsOf are those of a node that leads or not.
type alarmsOf struct{ *node }

func (a alarmsOf) Active() ([]apiv1.Alarm, bool) {
	return []apiv1.Alarm{{ID: a.name}}, a.IsLeader()
}

func (a alarmsOf) Test(_ context.Context, cause string) []apiv1.AlarmTest {
	return []apiv1.AlarmTest{{Receiver: a.name, Problem: cause}}
}

// TestAlarms: whoever is asked, the leader answers, as it is the one that tells people.
func TestAlarms(t *testing.T) {
	w := newWorld(t, "h3", "h1", "h2", "h3")
	for _, n := range w.nodes {
		n.server.Alarms = alarmsOf{n}
	}
	var list []apiv1.Alarm
	if err := w.client("h1").Do(t.Context(), http.MethodGet, "/v1/alarms", nil, &list); err != nil || len(list) != 1 || list[0].ID != "h3" {
		t.Errorf("%+v, %v", list, err)
	}
}

// TestReady: a node is ready when it knows the cluster, is in it, and somebody leads.
func TestReady(t *testing.T) {
	w := newWorld(t, "h1", "h1", "h2")
	wants := func(path string, status int, words string) {
		t.Helper()
		resp, err := check.Web.Get(w.nodes["h2"].http.URL + path)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		text, _ := io.ReadAll(resp.Body)
		if resp.StatusCode != status || !strings.HasPrefix(string(text), words) || strings.Count(string(text), "\n") != 1 {
			t.Errorf("%s: %s %q, want %d %q", path, resp.Status, text, status, words)
		}
	}
	wants("/healthz", 200, "ok\n")
	wants("/readyz", 200, "ok\n")
	w.set(func() { w.leader = "" })
	wants("/readyz", 503, "the cluster has no leader")
	wants("/healthz", 200, "ok\n")
	w.set(func() { w.leader = "h1" })
	w.manage("h1")
	w.must(t, core.Command{Kind: core.RemoveNode, Node: &core.Node{Name: "h2"}})
	wants("/readyz", 503, "h2 is not a node of the cluster")
	w.set(func() { w.agreed = core.State{} })
	wants("/readyz", 503, "h2 has not joined the cluster yet")
}
