package hostnet

import (
	"fmt"
	"os/exec"
	"testing"
)

// forward makes the firewall of this network namespace accept or drop all forwarded packets of a family.
func forward(t *testing.T, family, policy string) {
	t.Helper()
	rules := fmt.Sprintf("table %s t { chain t { type filter hook forward priority 0; policy %s; }; }", family, policy)
	if out, err := exec.Command("nft", rules).CombinedOutput(); err != nil {
		t.Fatalf("nft %s: %v: %s", rules, err, out)
	}
}
