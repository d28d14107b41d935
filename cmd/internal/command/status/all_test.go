package status_test

import (
	"github.com/hamgr/hamgr/cmd/internal/command/all"
	"github.com/hamgr/hamgr/cmd/internal/command/status"
)

func init() { status.AllCommands = all.Commands }
