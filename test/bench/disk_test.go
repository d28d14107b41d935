package main

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestDiskSelection(t *testing.T) {
	for flags, want := range map[[3]string]string{
		{"slow", "sectors", ""}: "slow.sectors: unprotected mirror restart release-restart buffer release-buffer",
		{"", "first-copy", "restart,release"}: "fast-copies.first-copy: restart release-restart, " +
			"slow-copies.first-copy: restart release-restart",
		{"memory,backlog", "", "migrate"}: "memory.programs: migrate, memory.noise: migrate",
		{"drbd-fast", "flush", ""}:        "drbd-fast.flush: unprotected drbd restart release-restart",
		{"", "", "drbd"}:                  "no part has any of the selected rows and variants",
		{"fast", "seed", ""}:              "no part has any of the selected rows and variants",
		{"fast", "", "quick"}:             `unknown variant "quick"; choose from ` + strings.Join(diskVariantNames, ", "),
	} {
		parts, err := selectDiskParts(flags[0], flags[1], flags[2])
		var got []string
		for _, part := range parts {
			for _, row := range part.rows {
				text := part.name + "." + row.name + ":"
				for _, v := range row.variants {
					text += " " + v.name
				}
				got = append(got, text)
			}
		}
		if err != nil {
			got = append(got, err.Error())
		}
		if text := strings.Join(got, ", "); text != want {
			t.Errorf("%q: got %q, want %q", flags, text, want)
		}
	}
}

func TestWhatFailsTheDiskSection(t *testing.T) {
	release := diskRestart.inRelease()
	for _, c := range []struct {
		name      string
		rates     map[diskVariant]float64 // 100 by default
		faults    map[diskVariant]error
		wantTurns int
		wantError string
		wantShown string
	}{
		{name: "a missed target", rates: map[diskVariant]float64{diskMirror: 80}, wantTurns: 6, wantShown: "MISSED"},
		{
			name: "a regression", rates: map[diskVariant]float64{release: 150},
			wantTurns: 12, wantError: "a regression", wantShown: "REGRESSION",
		},
		{name: "a slower release", rates: map[diskVariant]float64{release: 50}, wantTurns: 6, wantShown: "too few samples"},
		{
			name: "a lost replica", faults: map[diskVariant]error{diskRestart: errLostReplica},
			wantTurns: 5, wantError: "lost its replica", wantShown: "REPLICA LOST",
		},
		{
			name: "the release's lost replica", faults: map[diskVariant]error{release: errLostReplica},
			wantTurns: 5, wantShown: "REPLICA LOST",
		},
		{
			name: "the release's wrong data", faults: map[diskVariant]error{release: errors.Join(errLostReplica, errWrongData)},
			wantTurns: 5, wantError: "the copy is wrong", wantShown: "WRONG DATA",
		},
		{
			name: "a broken lab", faults: map[diskVariant]error{diskRestart: errors.New("no host")},
			wantTurns: 2, wantError: "no host",
		},
	} {
		results := newDiskResults(diskPart{name: "part", rows: []diskRow{{
			name: "row", variants: []diskVariant{diskMirror, diskRestart, release}, guarded: []metric{throughput},
			goals: []diskGoal{{metric: throughput, variant: diskRestart, peer: diskMirror, target: AtLeast(2)}},
		}}})
		turns := 0
		err := results.collect(2, func(_ diskRow, v diskVariant) (sample, error) {
			turns++
			return sample{throughput: cmp.Or(c.rates[v], 100)}, c.faults[v]
		})
		report := NewReport("disk")
		err = errors.Join(err, results.summarize(report), report.missed())
		var shown strings.Builder
		report.Table(&shown)

		if (err == nil) != (c.wantError == "") || !strings.Contains(fmt.Sprint(err), c.wantError) {
			t.Errorf("%s: got the error %v, want %q", c.name, err, c.wantError)
		}
		if turns != c.wantTurns || !strings.Contains(shown.String(), c.wantShown) {
			t.Errorf("%s: got %d turns, want %d and %q in\n%s", c.name, turns, c.wantTurns, c.wantShown, &shown)
		}
	}
}

func TestBulkJobIsComparedWithTheFirstCopy(t *testing.T) {
	parts, err := selectDiskParts(slowCopies.name, "first-copy,seed", diskRestart.name)
	must(t, err)
	results := newDiskResults(parts[0])
	must(t, results.collect(1, func(row diskRow, _ diskVariant) (sample, error) {
		return sample{bandwidth: map[string]float64{"first-copy": 200, "seed": 150}[row.name]}, nil
	}))
	report := NewReport("disk")
	must(t, results.summarize(report))
	if !slices.ContainsFunc(report.Figures, func(f Figure) bool {
		return f.Name == "slow-copies.seed.bandwidth.restart / first-copy" && f.Value == 0.75 && !*f.OK
	}) {
		t.Errorf("got %+v, want a missed ratio of 0.75", report.Figures)
	}
}
