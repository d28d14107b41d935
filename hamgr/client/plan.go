package client

import (
	"context"
	"errors"
	"net/http"
	"strings"
)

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

// ErrCannotCheckPlan means that the leader runs an older version, or that the caller has read-only access.
var ErrCannotCheckPlan = errors.New("the cluster cannot check the plan")

// CheckPlanStep returns the error with which a step would fail now. It changes nothing. Errors: ErrCannotCheckPlan.
func (c *Client) CheckPlanStep(ctx context.Context, step PlanStep) (result PlanStepResult, err error) {
	const path = "/v1/plan-check"
	err = c.Do(ctx, http.MethodPost, path, step, &result)
	if e, ok := errors.AsType[*Error](err); ok {
		if e.Code == CodeForbidden || e.Code == CodeNotFound && strings.Contains(e.Message, "POST "+path) {
			return result, ErrCannotCheckPlan
		}
	}
	return result, err
}
