package mirror

import (
	"context"

	"github.com/hamgr/hamgr/qmp"
)

// Drain returns when every disk request that the guest has started is complete, including its mirrored write. QEMU
// waits for that at the start of any transaction, even an empty one.
func Drain(ctx context.Context, c *qmp.Client) error {
	return c.Execute(ctx, "transaction", map[string]any{"actions": []action{}}, nil)
}

// IsExported reports whether a mark, that is a dirty bitmap, is the one that ReadChanges serves. QEMU refuses to remove
// a bitmap while it is exported.
func IsExported(mark string) bool { return mark == changes }
