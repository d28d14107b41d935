package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/hamgr/hamgr/test/lab"
)

// pgbench returns the latency of each transaction in milliseconds. A broken connection is an error.
func (d *database) pgbench(ctx context.Context, duration time.Duration) ([]float64, error) {
	ctx, cancel := context.WithTimeout(ctx, duration+3*time.Minute)
	defer cancel()
	log, err := d.Run(ctx, "client", fmt.Sprintf(`cd $(mktemp -d) && PGSSLMODE=disable /opt/debian/pgbench `+
		`-n -f /tmp/transfer.sql -h %s -U postgres -c 8 -l -T %.0f postgres >/dev/null && cat pgbench_log.*`,
		lab.DebianIP, duration.Seconds()))
	if err != nil {
		return nil, err
	}
	latencies, err := parseTransactionLog(log)
	d.acknowledged += len(latencies)
	return latencies, err
}

// parseTransactionLog reads the output of pgbench's --log, whose third column is the latency in microseconds.
func parseTransactionLog(log string) (latencies []float64, err error) {
	for line := range strings.Lines(log) {
		var client, number, microseconds int
		if _, err := fmt.Sscan(line, &client, &number, &microseconds); err != nil {
			return nil, fmt.Errorf("pgbench has logged %q: %w", line, err)
		}
		latencies = append(latencies, float64(microseconds)/1000)
	}
	if len(latencies) == 0 {
		return nil, errors.New("pgbench has completed no transaction")
	}
	return latencies, nil
}
