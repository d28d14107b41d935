package serve

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/internal/durable"
)

const (
	// diskTestWrites is the number of writes that Check times. The slowest one counts.
	diskTestWrites = 5
	// A node must store its vote before it answers, which takes about three such writes. If a write takes longer than
	// slowDisk, votes may be too late for an election. If it takes longer than uselessDisk, they always are.
	slowDisk    = 100 * time.Millisecond
	uselessDisk = 400 * time.Millisecond
)

// Check tests the only requirement of a witness: a disk that is fast enough for the Raft log.
func (w witnessHandlers) Check(context.Context) []apiv1.CheckResult {
	r := apiv1.CheckResult{Name: "disk"}
	file := filepath.Join(w.cfg.DataDir, "check")
	defer os.Remove(file)
	var slowest time.Duration
	for range diskTestWrites {
		began := time.Now()
		if err := durable.Replace(file, []byte("hamgr check")); err != nil {
			r.Detail, r.Advice = err.Error(), "free some space there, or set data_dir to another disk"+config.InFile
			return []apiv1.CheckResult{r}
		}
		slowest = max(slowest, time.Since(began))
	}
	r.Detail = fmt.Sprintf("the slowest test write in %s took %d ms", w.cfg.DataDir, slowest.Milliseconds())
	r.OK = slowest <= uselessDisk
	if slowest > slowDisk {
		r.Advice = "leader elections may be slow: set data_dir to a faster disk, or election_timeout to 2s on all nodes"
	}
	return []apiv1.CheckResult{r}
}
