package guest

import (
	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// addMoveFlags defines the flags that move a guest's disks. destination is the name of the main one.
func addMoveFlags(c *cobra.Command, destination string, q *apiv1.DiskMoveRequest) {
	c.Flags().StringVar(&q.Dir, destination, "",
		"move the guest's disks to this storage pool or `directory` on its host")
	c.Flags().StringVar(&q.Disk, "disk", "", "move only this `disk`, such as vda")
	c.Flags().StringVar(&q.Format, "format", "",
		"the `format` of the moved disks: raw or qcow2 (default: the original one)")
	c.Flags().BoolVar(&q.Decrypt, "decrypt", false, "allow an unencrypted copy of the encrypted disk that --disk names")
	command.CompleteFlag(c, "format", "raw", "qcow2")
	c.PreRunE = func(*cobra.Command, []string) error {
		if q.Dir == "" && q.Disk+q.Format != "" {
			return apiv1.Failure(apiv1.CodeBadRequest, "",
				"--disk and --format can be used only with --%s", destination)
		}
		if q.Decrypt && q.Disk == "" {
			return apiv1.Failure(apiv1.CodeBadRequest, "", "--decrypt can be used only with --disk")
		}
		return nil
	}
}
