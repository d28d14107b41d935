package apiv1

// PlanStep is one step of a plan that is checked before any step is carried out. It protects, changes or unprotects
// one guest.
type PlanStep struct {
	Guest   string          `json:"guest"`
	Protect *ProtectRequest `json:"protect,omitempty"`
	Change  *ChangeRequest  `json:"change,omitempty"` // without Protect and Change, the step unprotects the guest
	// Reserved is the memory in bytes that the replicas of earlier steps will take, by host.
	Reserved map[string]uint64 `json:"reserved_bytes,omitempty"`
}

// PlanStepResult says where a step that protects a guest would put its replica, and how much memory that takes.
type PlanStepResult struct {
	Backup      string `json:"backup,omitempty"`
	MemoryBytes uint64 `json:"memory_bytes,omitempty"`
}
