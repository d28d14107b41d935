package main

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/test/internal/site"
)

func TestSiteTargetsCompareTheLastSizeWithTheBase(t *testing.T) {
	table := siteTable{
		{site.Size{Hosts: 3, Guests: 30}, map[*siteRow]float64{applyCPU: 0.5}},
		{baseSite, map[*siteRow]float64{applyCPU: 1, statusCPU: 10, protectCPU: 5, planCPU: 1}},
		{site.Size{Hosts: 64, Guests: 4000}, map[*siteRow]float64{
			applyCPU: 4, statusCPU: 200, planCPU: 30, idleLeader: 15, idleManager: 10,
		}},
	}
	text := table.markdown()
	for _, want := range []string{
		"| Hosts/guests | Unit | 3/30 | 8/200 | 64/4000 | Growth from 8/200 |\n|---|---|---|---|---|---|\n",
		"| Applying one Raft command | CPU ms | 0.5 | 1 | 4 | 4× |\n",
		"| `hamgr protect` | CPU ms | | 5 | | |\n",
		"| `hamgr drain --dry-run` | CPU ms | | 1 | 30 | 30× |\n",
		"|---|\n| Idle leader against another manager, 64/4000 | 1.5 | at most 2 | met |\n" +
			"| Applying one Raft command, 64/4000 against 8/200 | 4 | at most 3 | missed |\n" +
			"| `hamgr status`, 64/4000 against 8/200 | 20 | at most 20 | met |\n",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("got\n%s\nwant it to contain\n%s", text, want)
		}
	}
	if got := len(table.figures()); got != 3+10 {
		t.Errorf("got %d figures, want 3 targets and 10 cells", got)
	}
	for _, partial := range []siteTable{table[:1], table[:2]} {
		if got := partial.targets(); got != nil {
			t.Errorf("got %+v without a larger size, want no targets", got)
		}
	}
}
