package scale

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// showScaleGroup prints a table of the group's members, followed by their problems and any change in progress.
func showScaleGroup(w io.Writer, g apiv1.ScaleGroup) {
	var rows [][]string
	var notes []string
	for i, m := range g.Members {
		heard := ""
		if i == g.Heard {
			heard = "yes"
		}
		row := []string{m.Domain, m.Node, string(m.Phase), heard, fmt.Sprintf("%d%%", m.Share), "", "", ""}
		if x := m.Stats; x != nil {
			row[5], row[6], row[7] = fmt.Sprint(x.Flows), fmt.Sprint(x.Old), fmt.Sprintf("%d%%", x.CPU)
			if x.Problem != "" {
				notes = append(notes, m.Domain+": "+x.Problem)
			}
		}
		rows = append(rows, row)
	}

	command.Table(w, g.Name+"\tNODE\tSTATE\tHEARD\tNEW FLOWS\tFLOWS\tOLD\tCPU", rows)
	if progress := scaleProgress(g); progress != "" {
		notes = append(notes, progress)
	}
	for _, n := range notes {
		fmt.Fprintln(w, n)
	}
}

// scaleProgress describes what the group is waiting for. It returns "" if no change is in progress.
func scaleProgress(g apiv1.ScaleGroup) string {
	if g.Waits != "" {
		return "waiting to redirect new flows: " + g.Waits
	}
	var list []string
	for _, m := range g.Members {
		switch {
		case m.Draining && m.Stats != nil && m.Stats.Old > 0:
			list = append(list, fmt.Sprintf("%s: %s left (oldest: %s)",
				m.Domain, command.Plural(m.Stats.Old, "old flow"), time.Duration(m.Stats.OldestSeconds)*time.Second))
		case m.Draining:
			list = append(list, m.Domain+": waiting for old flows to finish")
		case m.Phase == core.MemberStopping:
			list = append(list, m.Domain+" is being shut down")
		case m.Phase == core.MemberStarting:
			list = append(list, m.Domain+" is being started")
		}
	}
	if !g.Announced {
		list = append(list, g.Members[g.Heard].Domain+" is being announced")
	}
	return strings.Join(list, "; ")
}
