package definition

import (
	"os"
	"path/filepath"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/durable"
)

// A restore needs no cluster, so the options of protection from the backup wait on the host. They are deleted once the
// guest is protected.

func restoredOptions(diskDir, uuid string) durable.Record[apiv1.RestoredOptions] {
	return durable.Record[apiv1.RestoredOptions](filepath.Join(diskDir, "restored", filepath.Base(uuid)))
}

// RestoredOptions returns the options that a restore has left for a guest's next protection, or nil.
func RestoredOptions(diskDir, uuid string) (*apiv1.RestoredOptions, error) {
	q, found, err := restoredOptions(diskDir, uuid).Load()
	if !found {
		return nil, err
	}
	return &q, nil
}

// SetRestoredOptions stores the options for a guest's next protection. If q is nil, it deletes them.
func SetRestoredOptions(diskDir, uuid string, q *apiv1.RestoredOptions) error {
	r := restoredOptions(diskDir, uuid)
	if q != nil {
		return r.Store(*q)
	}
	err := r.Remove()
	_ = os.Remove(filepath.Dir(string(r))) // This succeeds only after the last record.
	return err
}
