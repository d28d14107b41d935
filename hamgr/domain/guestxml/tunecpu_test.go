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
}
