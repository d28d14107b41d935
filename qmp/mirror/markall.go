package mirror

import (
	"context"

	"github.com/hamgr/hamgr/qmp"
)

// MarkAll adds a dirty bitmap (a mark) to every writable drive, including the flash device with the UEFI variables. It
// also works in a QEMU that waits for an incoming migration, and then tracks the guest's writes from its first
// instruction there.
func MarkAll(ctx context.Context, c *qmp.Client, name string) error {
	var drives []struct {
		Inserted *struct {
			Node     string `json:"node-name"`
			ReadOnly bool   `json:"ro"`
			Image    struct {
				Size uint64 `json:"virtual-size"`
			} `json:"image"`
		} `json:"inserted"`
	}
	if err := c.Execute(ctx, "query-block", nil, &drives); err != nil {
		return err
	}
	var actions []action
	for _, drive := range drives {
		if medium := drive.Inserted; medium != nil && !medium.ReadOnly {
			actions = append(actions, newBitmap(Disk{Node: medium.Node, Size: medium.Image.Size}, name))
		}
	}
	return transaction(ctx, c, actions)
}
