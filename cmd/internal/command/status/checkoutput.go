package status

import (
	"io"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
)

func showChecks(w io.Writer, results []apiv1.CheckResult) {
	var rows [][]string
	for _, r := range results {
		rows = append(rows, []string{r.Name, checkVerdict(r), r.Detail, r.Advice})
	}
	command.Table(w, "CHECK\tRESULT\tDETAIL\tDO", rows)
}

// checkVerdict returns the text for the RESULT column.
func checkVerdict(r apiv1.CheckResult) string {
	switch {
	case !r.OK:
		return "FAILED"
	case r.Unknown:
		return "unknown"
	case r.Note:
		return "note"
	case r.Advice != "":
		return "warning"
	}
	return "ok"
}
