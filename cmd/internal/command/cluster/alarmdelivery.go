package cluster

import (
	"cmp"
	"io"
	"net/http"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/config"
)

func (a *app) testAlarms(cmd *cobra.Command) error {
	var list []apiv1.AlarmTest
	if err := a.Client().Do(cmd.Context(), http.MethodPost, "/v1/alarms/test", nil, &list); err != nil {
		return err
	}
	var rows [][]string
	tested, failed := len(list), 0
	for _, x := range list {
		result := "accepted"
		switch {
		case x.Skipped != "":
			result = "skipped"
			tested--
		case x.Problem != "":
			result = "FAILED"
			failed++
		}
		rows = append(rows, []string{x.Node, x.Receiver, result, cmp.Or(x.Problem, x.Skipped)})
	}

	if tested == 0 {
		return apiv1.Failure(apiv1.CodeFailed,
			"on all hosts, set alarms in "+config.DefaultPath+", and run systemctl reload hamgr",
			"no receiver of alarms is configured")
	}

	err := a.Print(list, func(w io.Writer) { command.Table(w, "FROM\tRECEIVER\tRESULT\tREASON", rows) })
	if err != nil || failed == 0 {
		return err
	}
	return apiv1.Failure(apiv1.CodeFailed, "", "%d of %d tests failed", failed, tested)
}
