package api

import (
	"encoding/json"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"testing"
)

// TestMonitoringNamesMetrics checks that the alerts and the dashboard use only metrics that exist. An alert on any
// other would never fire.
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
	for _, series := range []string{"bucket", "count", "sum"} {
		if histogram := "hamgr_checkpoint_step_seconds"; slices.Contains(there, histogram) {
			there = append(there, histogram+"_"+series)
		}
	}
	dashboard := read(monitoring + "dashboard.json")
	if !json.Valid([]byte(dashboard)) {
		t.Error("the dashboard is not JSON")
	}
	for file, text := range map[string]string{"alerts.yaml": read(monitoring + "alerts.yaml"), "dashboard.json": dashboard} {
		used := regexp.MustCompile(`hamgr_[a-z0-9_]+`).FindAllString(text, -1)
		if len(used) < 10 {
			t.Errorf("%s: got %d metrics, want at least 10", file, len(used))
		}
		for _, name := range used {
			if !slices.Contains(there, name) {
				t.Errorf("%s uses the metric %s, which does not exist", file, name)
			}
		}
	}
}

// TestAlerts validates the alerts with promtool, and evaluates them for some example clusters.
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

// monitoring has the alerts and the dashboard that are installed with hamgr.
const monitoring = "../../cmd/hamgr/package/monitoring/"
