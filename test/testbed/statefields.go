package testbed

import (
	"context"
	"fmt"
	"os/exec"
	"slices"
	"strings"
)

// Everything accepts all fields. Use it for hosts that run the same version.
func Everything(string) bool { return true }

// Knows returns a function that reports whether the state had a JSON field in that release.
func (r Release) Knows(ctx context.Context) (func(field string) bool, error) {
	if r.Program == "" {
		return Everything, nil
	}
	then, err := fields(ctx, r.Commit)
	if err != nil {
		return nil, err
	}
	now, err := fields(ctx)
	return func(field string) bool { return slices.Contains(then, field) || !slices.Contains(now, field) }, err
}

// fields lists the state's JSON fields in a commit, or in the working tree.
func fields(ctx context.Context, commit ...string) ([]string, error) {
	args := append(append([]string{"grep", "-hoE", `json:"[a-z_0-9]+`}, commit...), "--", ":/hamgr")
	text, err := exec.CommandContext(ctx, "git", args...).Output()
	if err != nil {
		return nil, fmt.Errorf("git %v: %w", args, err)
	}
	return strings.Fields(strings.ReplaceAll(string(text), `json:"`, "")), nil
}

// only removes the fields that knows rejects. It keeps the fields of agreed itself, which begin with a capital letter.
func only(v any, knows func(string) bool) any {
	switch v := v.(type) {
	case map[string]any:
		for key := range v {
			v[key] = only(v[key], knows)
			if strings.ToLower(key) == key && !knows(key) {
				delete(v, key)
			}
		}
	case []any:
		for i := range v {
			v[i] = only(v[i], knows)
		}
	}
	return v
}
