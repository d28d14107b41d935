package testbed

import (
	"context"
	"fmt"
)

// startStorage starts the storage servers that the options ask for.
func (b *Bed) startStorage(ctx context.Context, o Options) error {
	for _, kind := range o.Storage {
		fmt.Fprintf(o.Progress, "  starting the %s server\n", kind)
		if err := kind.Start(ctx, b.Lab, b.hosts); err != nil {
			return err
		}
	}
	return nil
}
