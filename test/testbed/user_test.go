package testbed

import (
	"context"
	"fmt"
	"strings"
	"testing"
)

// user makes one, until the test ends. It returns the flags with which hamgr is that user's on a machine that is no node.
func user(t *testing.T, b *Bed, name string, flags ...string) []string {
	t.Helper()
	file := SharedStorage + "/" + name + ".pem"
	onHost(t, b, "h1", "mkdir -p "+SharedStorage)
	tell(t, b, "h1", append([]string{"user", "create", name, "--file", file, "--identity", identityDir + "h1"}, flags...)...)
	t.Cleanup(func() {
		_, _ = b.Run(context.WithoutCancel(t.Context()), "h1", "hamgr user remove "+name+"; rm "+file) // the test may have removed it
	})
	return []string{"--as", file, "--url", "https://10.77.0.2:7400"}
}

// TestUserFromElsewhere: who has the file of a user can look from a machine that is no node, until the user is removed.
func TestUserFromElsewhere(t *testing.T) {
	b := use(t)
	as := user(t, b, "alice")
	from := func(args ...string) (string, error) { return b.Hamgr(t.Context(), "client", append(as, args...)...) }
	until(t, b, func() error { // h2 has heard of alice
		out, err := from("node", "list")
		if err != nil || !strings.Contains(out, "10.77.0.3") {
			return fmt.Errorf("a viewer looks: %s %w", out, err)
		}
		return nil
	})
	if out, err := from("drain", "h1"); err == nil || !strings.Contains(out, "alice is a user with the role viewer") {
		t.Errorf("a viewer gives an order: %s %v", out, err)
	}
	order(t, b, "h3", "user", "remove", "alice")
	until(t, b, func() error { // h2 has heard of it
		if out, err := from("node", "list"); err == nil {
			return fmt.Errorf("a user that was removed looks: %s", out)
		}
		return nil
	})
}
