package main

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
)

func TestExposure(t *testing.T) {
	on := func(host, fault string) done { return did(t, fault, host, 0, 5000) }
	dead := on("h1", "disk-dies-replaced")
	solo := func(from int) *fate {
		f := travels()
		f.story = append(f.story, standing{Time: at(from), Primary: "h1", Phase: core.Solo})
		return f
	}
	for name, c := range map[string]struct {
		fate   *fate
		faults []done
		want   exposure
	}{
		"primary":           {travels("h2"), []done{dead}, withReplica},
		"backup host":       {travels("h2"), []done{on("h2", "storage-eio")}, notExposed},
		"stall":             {travels(), []done{on("h1", "storage-stalled")}, notExposed},
		"state disk":        {travels(), []done{on("h1", "state-disk-dies")}, notExposed},
		"no replica before": {solo(-10), []done{dead}, withoutReplica},
		"replica given up":  {solo(10), []done{dead}, withReplica},
		"both disks":        {travels(), []done{dead, on("h2", "storage-eio")}, withoutReplica},
		"same disk twice":   {travels(), []done{dead, on("h1", "storage-eio")}, withReplica},
		"third host":        {travels(), []done{dead, on("h3", "power-off")}, withReplica},
		"fails over to a bad disk": {
			travels("h2"), []done{on("h1", "power-off"), did(t, "storage-eio", "h2", 0, 20_000)}, withoutReplica,
		},
	} {
		if got := c.fate.exposure(c.faults); got != c.want {
			t.Errorf("%s: got exposure %d, want %d", name, got, c.want)
		}
	}
}

func TestJudgeIOErrors(t *testing.T) {
	for name, c := range map[string]struct {
		seen    int
		mode    core.Mode
		exposed exposure
		want    string
	}{
		"hidden":       {0, core.Buffer, withReplica, ""},
		"buffer mode":  {1, core.Buffer, withReplica, "sound replica"},
		"restart mode": {1, core.ModeRestart, withReplica, ""},
		"no fault":     {1, core.ModeRestart, notExposed, "no fault"},
		"no replica":   {1, core.Buffer, withoutReplica, "g1 lost"},
		"lucky":        {0, core.Buffer, withoutReplica, ""},
	} {
		t.Run(name, func(t *testing.T) {
			f := travels()
			f.judgeIOErrors(c.seen, c.mode, c.exposed)
			expectEnd(t, f, c.want)
		})
	}
}
