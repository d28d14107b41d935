package lab

import (
	"context"
	"io"
	"path/filepath"
	"strings"
)

// PrepareFirewalld returns a directory with the files that installing firewalld adds to a host from Prepare.
func PrepareFirewalld(ctx context.Context, progress io.Writer) (string, error) {
	p, err := Prepare(ctx, progress)
	if err != nil {
		return "", err
	}
	recipe := strings.Replace(managedRecipe, "python3-apt", "firewalld", 1)
	t := tree{name: "firewalld", what: "firewalld, once (about a minute)", recipe: recipe, below: p.Root}
	dir, err := t.get(ctx, progress)
	return filepath.Join(dir, "upper"), err
}
