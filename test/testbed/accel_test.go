package testbed

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/test/lab"
)

func TestAccelOption(t *testing.T) {
	for _, tc := range []struct {
		accel   string
		kind    lab.Kind
		wantErr string
	}{
		{"", lab.Stock, ""},
		{"tcg", lab.KVM, ""},
		{"KVM", lab.Stock, "use kvm or tcg"},
		{"kvm", lab.UML, "HOSTS=uml"},
	} {
		t.Setenv(accelVariable, tc.accel)
		kvm, err := wantsKVM(tc.kind)
		if kvm || (err == nil) != (tc.wantErr == "") || err != nil && !strings.Contains(err.Error(), tc.wantErr) {
			t.Errorf("ACCEL=%q: got %t and error %v, want false and error %q", tc.accel, kvm, err, tc.wantErr)
		}
	}
}
