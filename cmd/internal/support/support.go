// Package support writes a support bundle: an archive with what is needed to diagnose a problem on one node.
//
// The bundle only contains the sources that are listed in sources.go, never keys, the Raft log or guest definitions.
// All text passes through a redactor as well. Each source is collected on its own goroutine, which ends before Write
// returns.
package support

import (
	"archive/tar"
	"compress/gzip"
	"context"
	"errors"
	"io"
	"strings"
	"sync"
	"time"

	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/config"
)

// sourceTimeout limits each source, so that a bundle can be made while the daemon or libvirt hangs.
const sourceTimeout = 30 * time.Second

// Bundle describes what to collect.
type Bundle struct {
	Version   string
	Config    config.Config
	ConfigErr error // why Config is incomplete, or nil
	Client    *client.Client
	Since     time.Duration // how far back the journal goes
}

// Write writes the bundle as a gzipped tar archive. A source that fails does not stop it. The failures are returned as
// missing, and are also listed in the archive.
func (b Bundle) Write(ctx context.Context, to io.Writer) (missing []string, err error) {
	sources := b.sources()
	contents, errs := make([][]byte, len(sources)), make([]error, len(sources))
	var all sync.WaitGroup
	for i, s := range sources {
		all.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, sourceTimeout)
			defer cancel()
			contents[i], errs[i] = s.collect(ctx)
		})
	}
	all.Wait()
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}

	redact, zipped := newRedactor(b.Config), gzip.NewWriter(to)
	archive := tar.NewWriter(zipped)
	for i, s := range sources {
		if errs[i] != nil {
			missing = append(missing, redact(s.name+": "+errs[i].Error()))
		}
		if err := addFile(archive, s.name, redact(string(contents[i]))); err != nil {
			return nil, err
		}
	}
	if err := addFile(archive, "errors.txt", strings.Join(missing, "\n")); err != nil {
		return nil, err
	}
	return missing, errors.Join(archive.Close(), zipped.Close())
}

// addFile adds a file to the archive, unless it is empty.
func addFile(archive *tar.Writer, name, text string) error {
	if text == "" {
		return nil
	}
	header := &tar.Header{Name: "hamgr-support/" + name, Mode: 0o600, Size: int64(len(text)), ModTime: time.Now()}
	if err := archive.WriteHeader(header); err != nil {
		return err
	}
	_, err := io.WriteString(archive, text)
	return err
}
