package colo

import (
	"bufio"
	"fmt"
	"io"
)

// WritePreload begins a restore stream with the header and the pages of r, as the first pass of a live migration does.
// QEMU loads them and waits. WriteRestore completes the stream, from an image with Preloaded set.
func WritePreload(w io.Writer, r RestoreImage) error {
	if err := r.check(); err != nil {
		return err
	}

	out := restoreWriter{bufio.NewWriterSize(w, restoreBuffer), r, -1}
	out.start()
	if err := out.ramSection(secPart); err != nil {
		return fmt.Errorf("colo: preload: pages: %w", err)
	}
	if err := out.Flush(); err != nil {
		return fmt.Errorf("colo: preload: %w", err)
	}
	return nil
}
