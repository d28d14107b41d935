package image

import (
	"context"
	_ "embed"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

//go:embed echo/echo.c
var echoSource []byte

// EchoMiB is the memory of a guest that only answers pings.
const EchoMiB = 16

// BuildEcho writes the program of a guest that only answers pings (Guest.Echo) into dir. It needs gcc.
func BuildEcho(ctx context.Context, dir string) error { return buildEcho(ctx, dir, 0) }

// BuildQuickEcho is like BuildEcho, but the guest looks for packets every 2 ms instead of every 55 ms.
func BuildQuickEcho(ctx context.Context, dir string) error { return buildEcho(ctx, dir, 500) }

// buildEcho keeps the timer of the BIOS if hz is 0.
func buildEcho(ctx context.Context, dir string, hz int) error {
	source := filepath.Join(dir, "echo.c")
	if err := os.WriteFile(source, echoSource, 0o644); err != nil {
		return fmt.Errorf("guest image: echo: %w", err)
	}
	cmd := exec.CommandContext(ctx, "gcc", "-m32", "-march=i386", "-O2", "-ffreestanding", "-fno-pic", "-fno-stack-protector",
		"-fno-asynchronous-unwind-tables", "-fno-tree-loop-distribute-patterns", "-nostdlib", "-static",
		fmt.Sprint("-DHZ=", hz),
		"-Wl,--build-id=none,-N,-Ttext=0x100000,--no-warn-rwx-segments", "-o", filepath.Join(dir, "echo"), source)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("guest image: echo: %w: %s", err, out)
	}
	return nil
}
