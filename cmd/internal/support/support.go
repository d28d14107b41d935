// Package support writes a support bundle: an archive with what is needed to diagnose a problem on one node.
//
// The bundle only contains the sources that are listed here, never keys, the Raft log or guest definitions. All text
// passes through a redactor as well. Each source is collected on its own goroutine, which ends before Write returns.
package support

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/config"
)

const (
	// sourceTimeout limits each source, so that a bundle can be made while the daemon or libvirt hangs.
	sourceTimeout = 30 * time.Second
	// maxLogLines and maxOutput limit what a program contributes.
	maxLogLines = 20_000
	maxOutput   = 32 << 20
)

// Bundle describes what to collect.
type Bundle struct {
	Version   string
	Config    config.Config
	ConfigErr error // why Config is incomplete, or nil
	Client    *client.Client
	Since     time.Duration // how far back the journal goes
}

// source produces one file of the bundle.
type source struct {
	name    string
	collect func(context.Context) ([]byte, error)
}

func (b Bundle) sources() []source {
	since := "-" + strconv.Itoa(int(b.Since.Seconds())) + "s"
	return []source{
		{"version.txt", func(context.Context) ([]byte, error) { return []byte(b.Version + "\n"), nil }},
		{"config.yaml", func(context.Context) ([]byte, error) {
			text, err := effectiveConfig(b.Config)
			if b.ConfigErr != nil { // Its text is omitted, because it may quote secrets from the file.
				err = errors.New("the configuration cannot be loaded completely; run hamgr serve --check")
			}
			return text, err
		}},
		{"status.json", b.getJSON("/v1/status")},
		{"health.json", b.getJSON("/v1/health")},
		{"events.json", b.getJSON("/v1/events")},
		{"alarms.json", b.getJSON("/v1/alarms")},
		{"managers.json", b.getJSON("/v1/managers")},
		{"guests.json", b.getJSON("/v1/guests")},
		{"check.json", b.getJSON("/v1/check")},
		{"log-status.json", b.getJSON("/v1/log-status")},
		{"metrics.txt", b.get("/metrics")},
		{"goroutines.txt", b.get("/v1/debug/goroutines")},
		{"journal.txt", run("journalctl", "--unit=hamgr", "--no-pager", "--output=short-iso-precise",
			"--since="+since, "--lines="+strconv.Itoa(maxLogLines))},
		{"kernel.txt", run("uname", "-srvm")},
		{"os-release.txt", run("cat", "/etc/os-release")},
		{"memory.txt", run("cat", "/proc/meminfo")},
		{"disk-space.txt", run("df", "-h", b.Config.DataDir)},
		{"addresses.txt", run("ip", "address")},
	}
}

func (b Bundle) get(path string) func(context.Context) ([]byte, error) {
	return func(ctx context.Context) ([]byte, error) {
		return client.Get[apiv1.Octets](ctx, b.Client, path) // Octets receives the raw response body.
	}
}

func (b Bundle) getJSON(path string) func(context.Context) ([]byte, error) {
	return func(ctx context.Context) ([]byte, error) {
		data, err := b.get(path)(ctx)
		if err != nil {
			return nil, err
		}
		var indented bytes.Buffer
		err = json.Indent(&indented, data, "", "  ")
		return indented.Bytes(), err
	}
}

// run returns a source that collects a program's standard output and standard error.
func run(program string, args ...string) func(context.Context) ([]byte, error) {
	return func(ctx context.Context) ([]byte, error) {
		var out boundedBuffer
		cmd := exec.CommandContext(ctx, program, args...)
		cmd.Stdout, cmd.Stderr, cmd.WaitDelay = &out, &out, time.Second
		err := cmd.Run()
		return out.data, err
	}
}

// boundedBuffer is a writer that fails after maxOutput bytes.
type boundedBuffer struct{ data []byte }

// Write implements io.Writer.
func (b *boundedBuffer) Write(p []byte) (int, error) {
	if len(b.data)+len(p) > maxOutput {
		return 0, fmt.Errorf("the output is larger than the limit of %d MiB", maxOutput>>20)
	}
	b.data = append(b.data, p...)
	return len(p), nil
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
