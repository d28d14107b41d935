package guestxml

import "testing"

func TestUseCPUKeepsModelDespiteNamelessFeature(t *testing.T) {
	tree, err := ReadTree(`<domain><cpu mode="host-model"><feature policy="disable"/></cpu></domain>`)
	if err != nil {
		t.Fatal(err)
	}
	if model, _ := tree.UseCPU(`<cpu><model>Nehalem</model></cpu>`); model != "Nehalem" {
		t.Errorf("got the model %q, want Nehalem", model)
	}
	if got := tree.recordedChanges(); len(got) != 1 || got[0].Code != "cpu" {
		t.Errorf("got the record %+v, want the change of the CPU", got)
	}
}
