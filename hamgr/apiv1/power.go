package apiv1

// PowerRequest stops or reboots a guest.
type PowerRequest struct {
	Force bool `json:"force,omitempty"` // cut the power or press reset, instead of asking the operating system
}
