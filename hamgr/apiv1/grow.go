package apiv1

// GrowRequest enlarges a disk of a protected guest. The guest must be solo or off, unless DryRun is set.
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
