package lab

import (
	"context"
	"io"
	"path/filepath"
	"strings"
)

// PrepareSPICE is Prepare for hosts whose QEMU has a SPICE server.
func PrepareSPICE(ctx context.Context, progress io.Writer) (Paths, error) {
	p, err := Prepare(ctx, progress)
	if err != nil {
		return Paths{}, err
	}
	recipe := strings.Replace(managedRecipe, "python3-apt", "-t trixie-backports qemu-system-modules-spice", 1)
	t := tree{name: "spice", what: "hosts with SPICE, once (about a minute)", recipe: recipe, below: p.Root}
	above, err := t.get(ctx, progress)
	p.Root = filepath.Join(above, "upper") + ":" + p.Root
	return p, err
}
