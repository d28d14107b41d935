package command

import (
	"fmt"

	"github.com/hamgr/hamgr/hamgr/core"
)

// DescribeReplica returns a line that says whether the guest is protected yet.
func DescribeReplica(p core.Protection) string {
	if p.Phase == core.Protected {
		return fmt.Sprintf("%s is %s: %s -> %s\n", p.Domain, p.Phase, p.Primary, p.Backup)
	}
	if p.Phase == core.Off {
		return fmt.Sprintf("%s is off on %s, and is protected when it starts\n", p.Domain, p.Primary)
	}
	return p.Domain + " is getting a new replica\n"
}
