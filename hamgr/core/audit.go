package core

// These commands record in the event log that an operator is about to act on a guest. A stop or a reboot is also kept in
// the state; see power.go.
const (
	StopRequested   Kind = "stop-requested"
	RebootRequested Kind = "reboot-requested"
	GrowRequested   Kind = "grow-requested"
	ConsoleOpened   Kind = "console-opened"
)
