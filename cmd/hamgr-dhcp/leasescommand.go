package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/functioncmd"
)

// printRows prints the leases as a table.
func printRows(w io.Writer, rows []Row) {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, "ADDRESS\tCLIENT\tHOST\tSTATE\tUNTIL")
	for _, r := range rows {
		fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%s\n", r.Address, cmp.Or(r.MAC, "-"), cmp.Or(r.Host, "-"), r.State,
			r.Until.Local().Format("2006-01-02 15:04:05 MST"))
	}
	t.Flush()
}

// leasesCommand returns hamgr-dhcp leases, which asks the running server for its leases.
func leasesCommand() *cobra.Command {
	format := "table"
	leases := &cobra.Command{Use: "leases", Short: "List the leases", Args: cobra.NoArgs}
	leases.Flags().StringVarP(&format, "output", "o", format, "output format: table or json")
	leases.RunE = func(cmd *cobra.Command, _ []string) error {
		if format != "table" && format != "json" {
			return fmt.Errorf("unknown output %q: use -o table or -o json", format)
		}
		c, err := loadConfig(functioncmd.ConfigPath(cmd))
		if err != nil {
			return err
		}
		rows, err := fetchLeaseList(c.Socket)
		if err != nil {
			return err
		}
		if format == "json" {
			e := json.NewEncoder(cmd.OutOrStdout())
			e.SetIndent("", "  ")
			return e.Encode(rows)
		}
		printRows(cmd.OutOrStdout(), rows)
		return nil
	}
	return leases
}
