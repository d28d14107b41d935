// Package qemuimg makes qcow2 images with QEMU's own tools, and lets those judge them.
package qemuimg

import (
	"errors"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// Size is that of each disk, in bytes.
const Size = 16 << 20

// Kinds has a script for each kind of image that allocates in its own way. It creates disk.qcow2, which is empty apart from
// its first MiB.
var Kinds = map[string]string{
	"plain":           create(""),
	"version 2":       create("-o compat=0.10"),
	"virt-install":    create("-o lazy_refcounts=on,preallocation=metadata"),
	"lazy":            lazy(""),
	"falloc":          lazy("-o preallocation=falloc"),
	"full":            lazy("-o preallocation=full"),
	"subclusters":     lazy("-o extended_l2=on"),
	"small clusters":  lazy("-o cluster_size=1k"),
	"large clusters":  lazy("-o cluster_size=2M"),
	"narrow counts":   lazy("-o refcount_bits=1"),
	"wide counts":     lazy("-o refcount_bits=64"),
	"compressed":      lazy("-o compression_type=zstd") + "; qemu-io -c 'write -q -c -P 7 0 1M' disk.qcow2",
	"with a template": "qemu-img create -q -f qcow2 t.qcow2 16M; qemu-io -c 'write -q -P 7 0 1M' t.qcow2; " + lazy("-F qcow2 -b t.qcow2"),
	"with a bitmap":   lazy("") + "; qemu-img bitmap --add disk.qcow2 b; qemu-io -c 'write -q -P 7 0 1M' disk.qcow2",
	"with snapshots": lazy("-o refcount_bits=4") + "; for p in 6 7; do qemu-io -c \"write -q -P $p 0 ${p}00k\" disk.qcow2; " +
		"qemu-img snapshot -c s$p disk.qcow2; done",
}

func create(options string) string {
	return "qemu-img create -q -f qcow2 " + options + " disk.qcow2 16M"
}
func lazy(options string) string { return create("-o lazy_refcounts=on " + options) }

// Create runs a script of Kinds in dir, and returns the image's path.
func Create(t *testing.T, dir, script string) string {
	t.Helper()
	Run(t, dir, script)
	return filepath.Join(dir, "disk.qcow2")
}

// Run runs a shell script in dir, which must succeed. A short test is skipped on a machine without qemu-img.
func Run(t *testing.T, dir, script string) string {
	t.Helper()
	if testing.Short() {
		if _, err := exec.LookPath("qemu-img"); err != nil {
			t.Skip("needs qemu-img")
		}
	}
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", script)
	cmd.Dir = dir
	output, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v: %s", script, err, output)
	}
	return strings.TrimSpace(string(output))
}

// Errors returns the output of qemu-img check if that finds anything but leaked clusters, or cannot open the image.
func Errors(t *testing.T, path string) string {
	t.Helper()
	output, err := exec.CommandContext(t.Context(), "qemu-img", "check", "-f", "qcow2", path).CombinedOutput()
	const onlyLeaks = 3
	exit, failed := errors.AsType[*exec.ExitError](err)
	switch {
	case err == nil, failed && exit.ExitCode() == onlyLeaks:
		return ""
	case !failed:
		t.Fatal(err)
	}
	return string(output)
}
