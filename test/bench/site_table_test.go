package main

import (
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/test/internal/site"
)

func TestSiteTargetsCompareTheLastSizeWithTheBase(t *testing.T) {
	table := siteTable{
		{site.Size{Hosts: 3, Guests: 30}, map[*siteRow]float64{applyCPU: 0.5, decisionDelay: 0.1}},
		{baseSite, map[*siteRow]float64{applyCPU: 1, statusCPU: 10, protectCPU: 5, planCPU: 1, decisionDelay: 1.5, shutdownCPU: 10}},
		{site.Size{Hosts: 64, Guests: 4000}, map[*siteRow]float64{
			applyCPU: 4, statusCPU: 200, planCPU: 30, idleLeader: 15, idleManager: 10, decisionDelay: 0.5, shutdownCPU: 210,
		}},
	}
	text := table.markdown()
	for _, want := range []string{
		"| Hosts/guests | Unit | 3/30 | 8/200 | 64/4000 | Growth from 8/200 |\n|---|---|---|---|---|---|\n",
		"| Applying one Raft command | CPU ms | 0.5 | 1 | 4 | 4× |\n",
		"| `hamgr protect` | CPU ms | | 5 | | |\n",
		"| `hamgr drain --dry-run` | CPU ms | | 1 | 30 | 30× |\n",
		"|---|\n| Idle leader against another manager, 64/4000 | 1.5 times | at most 2 | met |\n" +
			"| Applying one Raft command, at worst (64/4000) | 4 CPU ms | at most 50 | met |\n" +
			"| `hamgr status`, 64/4000 against 8/200 | 20 times | at most 20 | met |\n",
		"`reboot_delay`, at worst (8/200) | 1.5 seconds | at most 1 | missed |\n",
		"| All hosts shut down, 64/4000 against 8/200 | 21 times | at most 20 | missed |\n",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("got\n%s\nwant it to contain\n%s", text, want)
		}
	}
	if got := len(table.figures()); got != 5+15 {
		t.Errorf("got %d figures, want 5 targets and 15 cells", got)
	}
	for _, partial := range []siteTable{table[:1], table[:2]} {
		if got := partial.targets(); len(got) != 2 {
			t.Errorf("got %+v without a larger size, want only the two limits", got)
		}
	}
}

func TestSiteReportNamesTheSizesWithRaisedTimeouts(t *testing.T) {
	table := siteTable{{Size: baseSite}, {Size: site.Size{Hosts: 64, Guests: 4000}}}
	for _, c := range []struct {
		defaultHosts int
		patience     time.Duration
		want         string
	}{{8, time.Second, "raised to 1s for 64/4000, because"}, {64, time.Second, "All sizes"}, {8, 0, "All sizes"}} {
		if got := table.timeouts(c.defaultHosts, c.patience); !strings.Contains(got, c.want) {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
