package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/hamgr/hamgr/test/bench/internal/load"
	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/testbed"
)

const (
	// pgbenchWarmUp is the time in which the server starts its processes and fills their caches, in seconds.
	pgbenchWarmUp = 8
	// pgbenchLeast is the shortest measurement, because one transaction of a protected guest can take over a second.
	pgbenchLeast = 8 * time.Second
)

func pgbench(ctx context.Context, bed *testbed.Bed, c load.Client) (sample, error) {
	c.Duration = max(c.Duration, pgbenchLeast)
	// Connecting to a slow guest takes seconds, which -T would include. So head ends pgbench after enough reports.
	const bannerLines = 2
	command := fmt.Sprintf("env --default-signal=PIPE PGSSLMODE=disable /opt/debian/pgbench -n -f /tmp/transfer.sql "+
		"--random-seed %d -h %s -U postgres -c 8 -P 1 -T %.0f postgres 2>&1 | head -n %.0f",
		c.Seed, lab.DebianIP, c.Duration.Seconds()+30, bannerLines+pgbenchWarmUp+c.Duration.Seconds())
	text, err := onClient(ctx, bed, c, command)
	if err != nil {
		return nil, err
	}
	return steadyTransactions(text)
}

// steadyTransactions returns the throughput after the warm-up, from the progress reports of pgbench.
func steadyTransactions(text string) (sample, error) {
	var last, seconds, transactions float64
	for line := range strings.Lines(text) {
		if strings.HasPrefix(line, "pgbench: error") {
			return nil, fmt.Errorf("pgbench has failed: %s", text)
		}
		var at, perSecond float64
		if _, err := fmt.Sscanf(line, "progress: %f s, %f tps", &at, &perSecond); err != nil {
			continue
		}
		if last >= pgbenchWarmUp {
			seconds, transactions = seconds+at-last, transactions+perSecond*(at-last)
		}
		last = at
	}
	if seconds == 0 {
		return nil, fmt.Errorf("pgbench reported no progress after its warm-up: %s", text)
	}
	return sample{throughput: transactions / seconds}, nil
}
