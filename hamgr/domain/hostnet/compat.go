package hostnet

import (
	"context"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// CompareBridges returns the findings of CheckBridges as text.
//
// Deprecated: Use CheckBridges.
func CompareBridges(ctx context.Context, q apiv1.BridgeCheck) ([]string, error) {
	found, err := CheckBridges(ctx, q)
	return found.Texts(), err
}
