package main

import (
	"strings"
	"testing"
)

func TestSelection(t *testing.T) {
	chosen, err := parseSelection("trial_rate_150,nginx_8", "current,control")
	if err != nil {
		t.Fatal(err)
	}
	const rows = "rate_150 nginx_8 trial_rate_150"
	for v, want := range map[variant]string{current: rows, control: rows, released: ""} {
		if got := strings.Join(rowNames(chosen.filter(v, allWorkloads())), " "); got != want {
			t.Errorf("%s: got the rows %q, want %q", v.name, got, want)
		}
	}
	for _, bad := range [][2]string{{"nginx", ""}, {"", "newest"}} {
		if _, err := parseSelection(bad[0], bad[1]); err == nil {
			t.Errorf("got no error for %q, want one", bad)
		}
	}
}
