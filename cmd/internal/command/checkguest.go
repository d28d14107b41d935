package command

import (
	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// withMeasureFlag adds the flag that checkGuest reads.
func withMeasureFlag(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().Bool("measure", true, "measure an unprotected guest and its link, and predict the overhead")
	return cmd
}

// checkGuest checks whether a guest can be protected, and what that would cost.
func (a *App) checkGuest(cmd *cobra.Command, name string) ([]apiv1.CheckResult, error) {
	if measure, _ := cmd.Flags().GetBool("measure"); measure {
		return a.Client().MeasureGuest(cmd.Context(), name)
	}
	return a.Client().CheckGuest(cmd.Context(), name)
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
