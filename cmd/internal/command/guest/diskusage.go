package guest

import (
	"cmp"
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
	byHost := map[string][]apiv1.DiskUsage{}
	for _, d := range list {
		byHost[d.Host] = append(byHost[d.Host], d)
		row := []string{d.Host, d.Domain, d.Kind, knownSize(d.Bytes)}
		for _, path := range d.Paths {
			rows, row = append(rows, append(row, path)), make([]string, len(row))
		}
	}

	if len(rows) > 0 {
		command.Table(w, "HOST\tGUEST\tKIND\tSIZE\tLOCATION", rows)
		fmt.Fprintln(w)
	}
	for _, host := range slices.Sorted(maps.Keys(byHost)) {
		fmt.Fprintln(w, totalUsage(host, byHost[host]))
	}
}

// totalUsage describes the sum of a host's entries, and says if that lacks something.
func totalUsage(host string, list []apiv1.DiskUsage) string {
	var total uint64
	var atLeast, problem string
	for _, d := range list {
		if d.Problem != "" && d.Domain == "" {
			return fmt.Sprintf("The disks on %s are not listed: %s", host, d.Problem)
		}
		if d.Bytes == 0 || d.Problem != "" {
			atLeast = "at least "
		}
		total, problem = total+d.Bytes, cmp.Or(problem, d.Problem)
	}
	if problem != "" {
		problem = " Some sizes are unknown: " + problem
	}
	return fmt.Sprintf("Guests use %s%s on %s.%s", atLeast, mebibytes(total), host, problem)
}

// knownSize formats a size for a table. Volumes, network disks and files that cannot be examined have none.
func knownSize(bytes uint64) string {
	if bytes == 0 {
		return "-"
	}
	return mebibytes(bytes)
}
