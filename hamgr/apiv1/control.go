package apiv1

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
