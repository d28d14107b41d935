// Package apt prepares a Debian or Ubuntu machine for building test hosts. It installs missing tools, and finds the
// Debian mirror and the proxy to download from.
package apt

import (
	"context"
	_ "embed"
	"fmt"
	"io"
	"os/exec"
	"strings"
)

// installScript is also what the Makefile installs packages with.
//
//go:embed install.sh
var installScript string

// InstallLabTools installs the missing tools that build and run test hosts. It fails on other distributions.
func InstallLabTools(ctx context.Context, progress io.Writer) error {
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, "sh", "-c", installScript, "install.sh", "lab")
	cmd.Stdout, cmd.Stderr = progress, &stderr
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("install the lab's tools: %w: %s", err, strings.TrimSpace(stderr.String()))
	}
	return nil
}
