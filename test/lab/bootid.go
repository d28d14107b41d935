package lab

import (
	"os"
	"uuid"
)

// newBootID hides the boot ID of the shared kernel behind a random one. Programs use the boot ID to find out that the
// page cache was lost, so it has to change at every boot of the host.
func newBootID(root string) error {
	const file = "/run/lab-boot-id"
	if err := os.WriteFile(root+file, []byte(uuid.New().String()+"\n"), 0o444); err != nil {
		return err
	}
	return bind(Bind{From: root + file, To: "/proc/sys/kernel/random/boot_id"}, root)
}
