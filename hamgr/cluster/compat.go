package cluster

import (
	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// LogStatus has moved to package apiv1.
//
// Deprecated: Use apiv1.LogStatus.
type LogStatus = apiv1.LogStatus
