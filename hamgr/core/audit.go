package core

// These commands only record in the event log that an operator is about to act on a guest.
const (
	StopRequested   Kind = "stop-requested"
	RebootRequested Kind = "reboot-requested"
	GrowRequested   Kind = "grow-requested"
	ConsoleOpened   Kind = "console-opened"
)
