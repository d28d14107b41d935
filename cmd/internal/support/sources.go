package support

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"strconv"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
)

// The limits of what a program contributes.
const (
	maxLogLines = 20_000
	maxOutput   = 32 << 20 // bytes
)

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
