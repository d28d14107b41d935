package guest

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
)

// listUsage shows what occupies the storage of each host, for hamgr disks --usage.
func (a *app) listUsage(ctx context.Context) error {
	list, err := client.Get[[]apiv1.DiskUsage](ctx, a.Client(), "/v1/disk-usage")
	if err != nil {
		return err
	}
	return a.Print(list, func(w io.Writer) { showUsage(w, list) })
}

// showUsage prints a table of the images and copies, followed by each host's total.
func showUsage(w io.Writer, list []apiv1.DiskUsage) {
	if len(list) == 0 {
		fmt.Fprintln(w, "No host has disks of guests.")
	}
	var rows [][]string
	totals, summaries := map[string]uint64{}, map[string]string{}
	for _, d := range list {
		if d.Problem != "" {
			summaries[d.Host] = fmt.Sprintf("The disks on %s are not listed: %s", d.Host, d.Problem)
			continue
		}
		totals[d.Host] += d.Bytes
		summaries[d.Host] = fmt.Sprintf("Guests use %s on %s.", mebibytes(totals[d.Host]), d.Host)
		row := []string{d.Host, d.Domain, d.Kind, knownSize(d.Bytes)}
		for _, path := range d.Paths {
			rows, row = append(rows, append(row, path)), make([]string, len(row))
		}
	}

	if len(rows) > 0 {
		command.Table(w, "HOST\tGUEST\tKIND\tSIZE\tLOCATION", rows)
		fmt.Fprintln(w)
	}
	for _, host := range slices.Sorted(maps.Keys(summaries)) {
		fmt.Fprintln(w, summaries[host])
	}
}

// knownSize formats a size for a table. Volumes, network disks and files that cannot be examined have none.
func knownSize(bytes uint64) string {
	if bytes == 0 {
		return "-"
	}
	return mebibytes(bytes)
}
