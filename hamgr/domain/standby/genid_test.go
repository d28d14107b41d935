package standby

import (
	"strings"
	"testing"
)

func TestOnlyARollbackRenewsTheGenerationID(t *testing.T) {
	const id = "3b1f6b7e-5f0a-4c39-9d2e-6a54c1f0cd01"
	for _, rollsBack := range []bool{false, true} {
		spec := Spec{XML: "<domain><name>dc1</name><genid>" + id + "</genid></domain>", RollsBack: rollsBack}
		_, booted, err := render(bootTree(t.Context(), nil, spec))
		must(t, err)
		_, resumed, err := render(standbyTree(t.Context(), spec, "token"))
		must(t, err)
		for _, got := range []string{booted, resumed} {
			if !strings.Contains(got, "<genid>") || strings.Contains(got, id) == rollsBack {
				t.Errorf("rollback %v: got %s", rollsBack, got)
			}
		}
	}
}
