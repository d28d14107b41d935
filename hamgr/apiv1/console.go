package apiv1

import "time"

// MaxInputDelay is how long the input of a display can wait for a paused guest, before its request fails.
const MaxInputDelay = 6 * time.Second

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
