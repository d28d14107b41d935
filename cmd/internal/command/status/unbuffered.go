package status

import (
	"strings"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// describeUnbuffered lists the traffic that is exempt from buffering, and says if the exemption does not apply now.
func describeUnbuffered(p apiv1.ProtectionStatus, s apiv1.Status) string {
	traffic := strings.Join(p.Unbuffered, ", ")
	if traffic == "" {
		return ""
	}
	if p.Bypass.Revoked {
		return traffic + " (buffered to prepare a failover)"
	}
	for _, n := range s.Nodes {
		if !n.Supports(core.FeatureUnbuffered) {
			return traffic + " (buffered until " + n.Name + " is upgraded)"
		}
	}
	return traffic
}
