package main

import (
	"context"
	"fmt"
	"io"
)

// finish unprotects all guests. It checks that the daemons then hold no more than at their start, and that the memory
// of the large guest is intact. The images are checked once more after QEMU has closed them, which leaves no excuse for
// a wrong reference count.
func (w *world) finish(ctx context.Context, progress io.Writer) error {
	for _, g := range w.guests {
		if _, err := w.Tell(ctx, w.awake(), "unprotect", g.Name); err != nil {
			return err
		}
		if w.isLarge(g) {
			if err := w.VerifyLarge(ctx, g.address(), w.large); err != nil {
				return fmt.Errorf("verify the memory of %s: %w", g.Name, err)
			}
		}
		for _, host := range w.hosts() {
			_, _ = w.run(ctx, host, "virsh -q destroy "+g.Name) // Only one host has it.
		}
		if _, err := w.checkImages(ctx, g); err != nil {
			return err
		}
	}
	if w.footprints == nil {
		return nil
	}
	now, err := w.AwaitFootprints(ctx, w.footprints)
	fmt.Fprintf(progress, "the daemons held %v, and now hold %v\n", w.footprints, now)
	return err
}
