package cluster

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
)

func (a *app) alarm() *cobra.Command {
	return command.Group(&cobra.Command{
		Use: "alarm", Short: "List active alarms and test their receivers",
	}, &cobra.Command{
		Use: "list", Short: "List the active alarms", Args: cobra.NoArgs,
		Example: "  hamgr alarm list",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return command.Show(cmd.Context(), a.App, "/v1/alarms", alarmTable)
		},
	}, &cobra.Command{
		Use: "test", Short: "Send a test alarm to every receiver", Args: cobra.NoArgs,
		Long: `Send an alarm of type hamgr.test from every manager to each of its receivers.

Any manager may become the leader, so the test fails if one lacks a receiver that another has. Success clears the
delivery failures in hamgr status. A udp:// syslog server never responds, so check its log.`,
		Example: "  hamgr alarm test",
		RunE:    func(cmd *cobra.Command, _ []string) error { return a.testAlarms(cmd) },
	})
}

func alarmTable(w io.Writer, list []apiv1.Alarm) {
	if len(list) == 0 {
		fmt.Fprintln(w, "no active alarms")
		return
	}
	var rows [][]string
	for _, x := range list {
		rows = append(rows, []string{x.Since.Local().Format(command.TimeLayout), x.Severity, x.Type, x.Guest, x.Host, x.Cause})
	}
	command.Table(w, "SINCE\tSEVERITY\tALARM\tGUEST\tHOST\tCAUSE", rows)
}
