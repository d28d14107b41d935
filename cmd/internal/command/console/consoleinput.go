package console

import (
	"bytes"
	"context"
	"io"
)

// chunkSize is the most input that one request carries, in bytes.
const chunkSize = 1024

// readChunks delivers the input until it ends. If onEscape is set, it is called for consoleEscape, and some input is
// buffered so that the key also works while the console is reconnecting.
func readChunks(ctx context.Context, in io.Reader, onEscape func()) <-chan []byte {
	chunks := make(chan []byte) // The socket of a viewer merges its events while a request is in progress.
	if onEscape != nil {
		chunks = make(chan []byte, 256)
	}
	go func() {
		defer close(chunks)
		for buf := make([]byte, chunkSize); ctx.Err() == nil; {
			n, err := in.Read(buf)
			if onEscape != nil && bytes.IndexByte(buf[:n], consoleEscape) >= 0 {
				onEscape()
			} else if n > 0 {
				select {
				case chunks <- bytes.Clone(buf[:n]):
				case <-ctx.Done():
				}
			}
			if err != nil {
				return
			}
		}
	}()

	return chunks
}
