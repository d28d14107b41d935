package testbed

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/lab"
)

// buildAll puts the programs and the guest where the hosts can read them. Files that all tests share stay in the lab's
// cache, so that the go command links only what has changed.
func buildAll(ctx context.Context, out string, p lab.Paths, o Options) error {
	os.RemoveAll(filepath.Join(out, "logs"))
	os.RemoveAll(filepath.Join(out, "guest", filepath.Base(SharedStorage))) // A previous lab may have left it.
	if o.Tags != "" {
		return build(ctx, out, p, o)
	}
	return lab.Kept(ctx, "programs", func(dir string) error {
		if err := build(ctx, dir, p, o); err != nil {
			return err
		}
		for _, part := range []string{"bin", "guest"} {
			if err := copyFiles(filepath.Join(dir, part), filepath.Join(out, part)); err != nil {
				return err
			}
		}
		return nil
	})
}

// copyFiles makes copies instead of links, because another test may change the originals.
func copyFiles(from, to string) error {
	files, err := os.ReadDir(from)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(to, 0o755); err != nil {
		return err
	}
	for _, f := range files {
		b, err := os.ReadFile(filepath.Join(from, f.Name()))
		if err != nil {
			return err
		}
		os.Remove(filepath.Join(to, f.Name()))
		if err := os.WriteFile(filepath.Join(to, f.Name()), b, 0o755); err != nil {
			return err
		}
	}
	return nil
}

func build(ctx context.Context, out string, p lab.Paths, o Options) error {
	static := []string{"test/inspector", "test/guest/cmd/ledgerclient"}
	for _, pkg := range slices.Concat([]string{"cmd/hamgr"}, o.Programs, static) {
		cmd := exec.CommandContext(ctx, "go", "build", "-ldflags=-w", "-buildvcs=false",
			"-tags", "libvirt_dlopen,"+o.Tags,
			"-o", filepath.Join(out, "bin", filepath.Base(pkg)), "github.com/hamgr/hamgr/"+pkg)
		if slices.Contains(static, pkg) {
			cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
		}
		if msg, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("build %s: %w: %s", pkg, err, msg)
		}
	}
	return image.Build(ctx, p.Vmlinuz, p.Modules, filepath.Join(out, "guest"))
}

// packaged returns the contents of a file in hamgr's package.
func packaged(ctx context.Context, name string) (string, error) {
	dir, err := exec.CommandContext(ctx, "go", "list", "-m", "-f", "{{.Dir}}", "github.com/hamgr/hamgr").Output()
	if err != nil {
		return "", fmt.Errorf("where hamgr's source is: %w", err)
	}
	text, err := os.ReadFile(filepath.Join(strings.TrimSpace(string(dir)), "cmd/hamgr/package", name))
	return string(text), err
}
