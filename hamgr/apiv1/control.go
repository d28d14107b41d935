package apiv1

import "time"

// MaxInputDelay is how long the input of a display can wait for a paused guest, before its request fails.
const MaxInputDelay = 6 * time.Second

// PowerRequest stops or reboots a guest.
type PowerRequest struct {
	Force bool `json:"force,omitempty"` // cut the power or press reset, instead of asking the operating system
}

// ConsoleRequest opens a guest's console if it has no ID. Otherwise it closes that console, sends input, or waits up to
// a second for output. A console is closed after ten seconds without a request.
type ConsoleRequest struct {
	ID    string `json:"id,omitempty"`
	VNC   bool   `json:"vnc,omitempty"` // open the display instead of the serial console
	Input []byte `json:"input,omitempty"`
	Close bool   `json:"close,omitempty"`
}

// Console is the response to a ConsoleRequest.
type Console struct {
	ID     string `json:"id"`
	Node   string `json:"node"` // the guest's host
	Output []byte `json:"output,omitempty"`
}

// GrowRequest enlarges a disk of a running guest. The guest must be solo, unless DryRun is set.
type GrowRequest struct {
	Disk     string `json:"disk"`               // the target, such as vda
	Bytes    uint64 `json:"bytes"`              // the new size, a multiple of 512
	Relative bool   `json:"relative,omitempty"` // Bytes is added to the current size
	DryRun   bool   `json:"dry_run,omitempty"`  // only check the request
}

// Growth is the result of a GrowRequest.
type Growth struct {
	Domain   string `json:"domain"`
	Node     string `json:"node"`
	Disk     string `json:"disk"`
	OldBytes uint64 `json:"old_bytes"`
	NewBytes uint64 `json:"new_bytes"`
}
