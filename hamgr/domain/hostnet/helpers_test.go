package hostnet

import (
	"fmt"
	"net"
	"os/exec"
	"testing"
	"time"

	"github.com/mdlayher/packet"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/bridge"
	"github.com/hamgr/hamgr/test/check"
)

// forward makes the firewall of this network namespace accept or drop all forwarded packets of a family.
func forward(t *testing.T, family, policy string) {
	t.Helper()
	rules := fmt.Sprintf("table %s t { chain t { type filter hook forward priority 0; policy %s; }; }", family, policy)
	if out, err := exec.Command("nft", rules).CombinedOutput(); err != nil {
		t.Fatalf("nft %s: %v: %s", rules, err, out)
	}
}

// awaitFrame calls send repeatedly, because a new port may not forward yet, until a device sees a matching frame.
func awaitFrame(host bridge.Host, device, what string, send func(), matches func([]byte) bool) {
	host.Helper()
	c, err := packet.Listen(&net.Interface{Index: host.Link(device).Attrs().Index}, packet.Raw, unix.ETH_P_ALL, nil)
	host.Must(err)
	defer c.Close()
	check.Until(host, what, func() bool {
		send()
		host.Must(c.SetReadDeadline(time.Now().Add(300 * time.Millisecond)))
		for frame := make([]byte, 2000); ; {
			n, _, err := c.ReadFrom(frame)
			if err != nil || matches(frame[:n]) {
				return err == nil
			}
		}
	})
}

func runScript(host bridge.Host, script string) {
	host.Helper()
	if out, err := exec.CommandContext(host.Context(), "sh", "-ec", script).CombinedOutput(); err != nil {
		host.Fatalf("%s: %v: %s", script, err, out)
	}
}
