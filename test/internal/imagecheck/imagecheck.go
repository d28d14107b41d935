// Package imagecheck has this machine's qemu-img judge qcow2 images, so that the verdict depends neither on hamgr's code
// nor on the programs of a test host.
//
// An image may be open, or may have been left by a crash. Leaked clusters are therefore no damage. An image with lazy
// refcounts may also have uncounted clusters, but only while its header says that it is dirty. Two users of one cluster
// are always damage, even after QEMU has adjusted the counts to them.
package imagecheck

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/hamgr/hamgr/internal/wait"
)

// Tree checks each qcow2 image below the directories, whatever its name is, and returns their number. It follows no
// links, and ignores what is deleted meanwhile. If include is not nil, it selects the paths.
func Tree(ctx context.Context, include func(path string) bool, dirs ...string) (images int, err error) {
	var failures []error
	for _, dir := range dirs {
		failures = append(failures, filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
			if err == nil && entry.Type().IsRegular() && (include == nil || include(path)) {
				err = File(ctx, path)
				if err == nil {
					images++
				}
			}
			if !errors.Is(err, errNotQcow2) && !errors.Is(err, fs.ErrNotExist) {
				failures = append(failures, err)
			}
			return ctx.Err()
		}))
	}
	return images, errors.Join(failures...)
}

var errNotQcow2 = errors.New("it is no qcow2 image")

// File checks one image, without its backing files.
func File(ctx context.Context, path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()

	// qemu-img reads the tables of an open image at different moments, so they may disagree. Real damage stays.
	const attempts, pause = 20, 50 * time.Millisecond
	for range attempts {
		if err = checkOnce(ctx, f); err == nil {
			return nil
		}
		if errors.Is(err, errNotQcow2) || wait.Sleep(ctx, pause) != nil {
			break
		}
	}
	return fmt.Errorf("%s: %w", path, err)
}

// The incompatible features that matter here, as in QEMU's docs/interop/qcow2.rst.
const (
	featuresByte = 79
	dirty        = 1 << 0
	corrupt      = 1 << 1
)

func checkOnce(ctx context.Context, f *os.File) error {
	header := make([]byte, featuresByte+1)
	if _, err := f.ReadAt(header, 0); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	switch {
	case !bytes.HasPrefix(header, []byte("QFI\xfb")):
		return errNotQcow2
	case header[featuresByte]&corrupt != 0:
		return errors.New("QEMU has marked it as corrupt")
	}
	if err := checkCounts(ctx, f, header[featuresByte]&dirty != 0); err != nil {
		return err
	}
	return checkMapping(ctx, f)
}

// The exit statuses of qemu-img check.
const hasErrors, hasOnlyLeaks = 2, 3

// uncounted matches what qemu-img says about a cluster that was allocated after the counts were last written.
var uncounted = regexp.MustCompile(`^ERROR (cluster \d+ refcount=0 reference=1|OFLAG_COPIED data cluster: .* refcount=0)$`)

func checkCounts(ctx context.Context, f *os.File, isDirty bool) error {
	_, messages, err := qemuImg(ctx, f, "check")
	exit, exited := errors.AsType[*exec.ExitError](err)
	if err == nil || exited && exit.ExitCode() == hasOnlyLeaks {
		return nil
	}

	findings := slices.DeleteFunc(strings.Split(messages, "\n"), func(line string) bool {
		return line == "" || strings.HasPrefix(line, "Leaked cluster") || isDirty && uncounted.MatchString(line)
	})
	if len(findings) == 0 && exited && exit.ExitCode() == hasErrors {
		return nil
	}
	return fmt.Errorf("qemu-img check: %w, with %d findings: %q", err, len(findings), findings[:min(len(findings), 3)])
}

// extent is a range of the disk. Offset is its place in the file, if it has one and is not compressed.
type extent struct{ Start, Length, Offset int64 }

// checkMapping fails if two ranges of the disk have the same place in the file.
func checkMapping(ctx context.Context, f *os.File) error {
	text, messages, err := qemuImg(ctx, f, "map", "--output=json")
	if err != nil {
		return fmt.Errorf("qemu-img map: %w: %s", err, messages)
	}
	var extents []extent
	if err := json.Unmarshal(text, &extents); err != nil {
		return fmt.Errorf("parse the output of qemu-img map: %w", err)
	}

	extents = slices.DeleteFunc(extents, func(e extent) bool { return e.Offset == 0 })
	slices.SortFunc(extents, func(a, b extent) int { return cmp.Compare(a.Offset, b.Offset) })
	for i := 1; i < len(extents); i++ {
		if a, b := extents[i-1], extents[i]; a.Offset+a.Length > b.Offset {
			return fmt.Errorf("the disk's offsets %d and %d share a cluster", a.Start+b.Offset-a.Offset, b.Start)
		}
	}
	return nil
}

// qemuImg runs a command that only reads the image, and takes no lock. It passes the descriptor, because hamgr may rename
// the file at any moment.
func qemuImg(ctx context.Context, f *os.File, args ...string) (output []byte, messages string, err error) {
	const image = `json:{"driver":"qcow2","backing":null,"file":{"driver":"file","locking":"off","filename":"/dev/fd/3"}}`
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, "qemu-img", append(args, image)...)
	cmd.ExtraFiles, cmd.Stderr = []*os.File{f}, &stderr
	output, err = cmd.Output()
	return output, stderr.String(), err
}
