package testbed

import (
	"context"
	"fmt"
	"strings"
	"testing"
)

// user creates a user until the test ends. It returns the flags that run hamgr as that user on a machine outside the
// cluster.
func user(t *testing.T, b *Bed, name string, flags ...string) []string {
	t.Helper()
	file := SharedStorage + "/" + name + ".pem"
	onHost(t, b, "h1", "mkdir -p "+SharedStorage)
	tell(t, b, "h1", append([]string{"user", "create", name, "--file", file, "--identity", identityDir + "h1"}, flags...)...)
	t.Cleanup(func() {
		// The test may have removed the user.
		_, _ = b.Run(context.WithoutCancel(t.Context()), "h1", "hamgr user remove "+name+"; rm "+file)
	})
	return []string{"--as", file, "--url", "https://10.77.0.2:7400"}
}

// TestUserFromElsewhere: who has the file of a user can look from a machine that is no node, until the user is removed.
func TestUserFromElsewhere(t *testing.T) {
	b := use(t)
	as := user(t, b, "alice")
	from := func(args ...string) (string, error) { return b.Hamgr(t.Context(), "client", append(as, args...)...) }
	until(t, b, func() error { // h2 may learn of alice late.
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
	until(t, b, func() error { // h2 may learn of the change late.
		if out, err := from("node", "list"); err == nil {
			return fmt.Errorf("a user that was removed looks: %s", out)
		}
		return nil
	})
}
