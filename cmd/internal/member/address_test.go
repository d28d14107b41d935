package member

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/test/bridge"
)

func TestSecondAddressAdvice(t *testing.T) {
	bridge.NewHost(t).Must(exec.Command("sh", "-ec", `ip link add first type veth peer name second
		ip addr add 10.0.0.1/24 dev first; ip addr add 10.1.0.1/24 dev second; ip addr add fd00::1/64 dev first`).Run())
	if got := SecondAddressAdvice(config.Config{}, "10.0.0.1"); !strings.Contains(got, "set second_addr: 10.1.0.1 in") {
		t.Errorf("got %q, want the other interface's address", got)
	}
	if got := SecondAddressAdvice(config.Config{Second: "10.1.0.1"}, "10.0.0.1"); got != "" {
		t.Errorf("got %q although second_addr is set, want no advice", got)
	}
	if got := SecondAddressAdvice(config.Config{}, "fd00::1"); got != "" {
		t.Errorf("got %q without a suitable address, want no advice", got)
	}
}
