package archive

import (
	"slices"
	"testing"
	"time"
)

func TestPolicy(t *testing.T) {
	var backups []Backup // two a day, from Thursday 1 January to Tuesday 10 February
	for at := time.Date(2026, 1, 1, 6, 0, 0, 0, time.Local); len(backups) < 82; at = at.Add(12 * time.Hour) {
		backups = append(backups, Backup{Dir: at.Format("01-02 15"), Time: at})
	}
	var got []string
	for dir := range (Policy{Last: 2, Daily: 2, Weekly: 3, Monthly: 2}).reasons(backups) {
		got = append(got, dir)
	}
	slices.Sort(got)
	want := []string{"01-31 18", "02-01 18", "02-08 18", "02-09 18", "02-10 06", "02-10 18"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
