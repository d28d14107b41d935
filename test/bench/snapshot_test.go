package main

import "testing"

func TestSnapshotTarget(t *testing.T) {
	for create, ok := range map[float64]bool{7: true, 7.5: false} {
		r := NewReport("snapshot")
		must(t, addSnapshotFigures(r, map[string][]float64{
			"virsh": {9, 2, 2}, "memory_copy": {3}, "create": {create}, "revert": {60}, "delete": {4}, "external": {60},
		}))
		if f := r.Figures[len(r.Figures)-1]; f.Value != create-5 || *f.OK != ok {
			t.Errorf("got %+v for a snapshot of %v s, want %v s, and the target met: %t", f, create, create-5, ok)
		}
	}
	if err := addSnapshotFigures(NewReport("snapshot"), map[string][]float64{"create": {1}}); err == nil {
		t.Error("got no error for missing samples")
	}
}
