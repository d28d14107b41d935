package virt

import "context"

// AnnounceItself asks the guest to announce its addresses on its networks. That needs support in the guest's virtio
// driver, which Linux has. Errors: ErrNoDomain.
func (h *Host) AnnounceItself(ctx context.Context, name string) error {
	timing := map[string]int{"initial": 50, "max": 550, "rounds": 3, "step": 100} // delays in milliseconds
	return h.Monitor(name).Execute(ctx, "announce-self", timing, nil)
}
