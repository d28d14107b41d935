package core

import (
	"fmt"
	"strings"
	"testing"
)

func TestDiskCopies(t *testing.T) {
	for _, c := range []struct {
		phase   Phase
		backup  string
		remarks Remarks
		want    string
	}{
		{Protected, "h2", Remarks{}, "h1 primary up-to-date, h2 replica up-to-date"},
		{Syncing, "h2", Remarks{Keeper: "h3"}, "h1 primary up-to-date, h2 replica inconsistent, h3 replica outdated"},
		{Recovering, "", Remarks{Former: "h2"}, "h1 primary unknown, h2 primary outdated"},
		{Lost, "", Remarks{Spare: Spare{Node: "h2", Unclean: true}}, "h1 primary unknown, h2 replica unclean"},
		{Off, "", Remarks{Spare: Spare{Node: "h2", Complete: true}}, "h1 primary up-to-date, h2 replica up-to-date"},
		{Solo, "", Remarks{Newest: "h2"}, "h1 primary up-to-date, h2 primary outdated diverged"},
		{Solo, "", Remarks{Diverged: []string{"h3"}}, "h1 primary up-to-date, h3 primary outdated diverged"},
	} {
		p := Protection{Owner: Owner{Primary: "h1", Backup: c.backup, Phase: c.phase}, Remarks: c.remarks}
		var copies []string
		for _, d := range p.DiskCopies() {
			text := fmt.Sprint(d.Host, " ", d.Role, " ", d.State)
			if d.Diverged {
				text += " diverged"
			}
			copies = append(copies, text)
		}
		if got := strings.Join(copies, ", "); got != c.want {
			t.Errorf("%s: got %q, want %q", c.phase, got, c.want)
		}
	}
}
