package testbed

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	poll "github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/test/guest/ledger/server"
	"github.com/hamgr/hamgr/test/internal/large"
)

// LoadLarge makes the guest at addr use and change as much memory as size says, and write to its disks. It is fast if
// the guest already holds that memory.
func (b *Bed) LoadLarge(ctx context.Context, addr string, size large.Size) error {
	var state server.DiskState
	var err error
	poll.Within(ctx, askTimeout, time.Second, func() bool { // A guest that has just booted reads its disks first.
		err = b.ask(ctx, addr, "/disk?writes_per_s=0", &state)
		return !errors.Is(err, syscall.ECONNREFUSED)
	})
	if err != nil {
		return err
	}
	for _, path := range []string{
		fmt.Sprint("/alloc?mb=", size.UsedMiB-size.ChangingMiB),
		fmt.Sprintf("/dirty?mb=%d&pages_per_s=%d", size.ChangingMiB, size.PagesPerSecond),
		fmt.Sprint("/disk?writes_per_s=", size.WritesPerDisk(state.Disks)),
	} {
		if err := b.askWithin(ctx, askTimeout+2*size.Allowance(), addr, path, new(any)); err != nil {
			return err
		}
	}
	return nil
}

// VerifyLarge has the guest at addr check every page of the memory that it holds.
func (b *Bed) VerifyLarge(ctx context.Context, addr string, size large.Size) error {
	return b.askWithin(ctx, askTimeout+2*size.Allowance(), addr, "/checksum", new(server.MemoryState))
}
