package lab

import (
	"context"
	"io"
	"path/filepath"
	"strings"
)

// PrepareCockpit is Prepare for stock hosts that also have NetworkManager, and Cockpit with its page for virtual machines.
func PrepareCockpit(ctx context.Context, progress io.Writer) (Paths, error) {
	p, err := Prepare(ctx, progress)
	if err != nil {
		return Paths{}, err
	}
	recipe := strings.Replace(managedRecipe, "python3-apt", "network-manager cockpit-ws cockpit-system cockpit-machines", 1)
	t := tree{name: "cockpit", what: "hosts with NetworkManager and Cockpit, once (about two minutes)", recipe: recipe, below: p.Root}
	above, err := t.get(ctx, progress)
	p.Root = filepath.Join(above, "upper") + ":" + p.Root
	return p, err
}
