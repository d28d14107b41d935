package main

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/test/check"
)

func TestJobsAreSelectedWithThoseThatTheyNeed(t *testing.T) {
	for list, want := range map[string]string{
		"":                    strings.Join(jobNames(), ","),
		"disks-move":          "protect,disks-move",
		"disks-move,rollback": "protect,backup-full,rollback,disks-move",
	} {
		jobs, err := selectJobs(list)
		check.Must(t, err)
		var names []string
		for _, j := range jobs {
			names = append(names, j.name)
		}
		if got := strings.Join(names, ","); got != want {
			t.Errorf("%q: got %s, want %s", list, got, want)
		}
	}
	if _, err := selectJobs("nosuch"); err == nil {
		t.Error("got no error for an unknown job")
	}
}

func TestOnlyALargeJobHasATarget(t *testing.T) {
	r, job := NewReport("jobs"), ownersJob{name: "a-b", peer: blockCopy, target: AtMost(1.3)}
	check.Must(t, job.addFigures(r, largeJobMiB-1, 3, 2))
	check.Must(t, job.addFigures(r, largeJobMiB, 3, 2))
	check.Must(t, ownersJob{name: "alone"}.addFigures(r, 1, 3, 0))
	if len(r.Figures) != 5 {
		t.Fatalf("got %+v, want three times and two ratios", r.Figures)
	}
	small, large := r.Figures[1], r.Figures[3]
	if small.OK != nil || large.Name != "a_b_2048_mib_ratio" || large.Value != 1.5 || large.OK == nil || *large.OK || r.missed() != nil {
		t.Errorf("got %+v and %+v, want only the second to miss a target, which is advisory", small, large)
	}
}
