package lab

import (
	"context"
	"io"
	"strings"
)

// PrepareNetworkManager returns a directory with the files that NetworkManager adds to a stock host.
func PrepareNetworkManager(ctx context.Context, progress io.Writer) (string, error) {
	p, err := prepareWith(ctx, progress, "networkmanager", "NetworkManager, once (about a minute)", "network-manager")
	dir, _, _ := strings.Cut(p.Root, ":")
	return dir, err
}
