package client

import (
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// These types have moved to package apiv1.
//
// Deprecated: Use the same names in package apiv1.
type (
	Alarm              = apiv1.Alarm
	AlarmReceiver      = apiv1.AlarmReceiver
	AlarmTest          = apiv1.AlarmTest
	AsOf               = apiv1.AsOf
	BackupReport       = apiv1.BackupReport
	Block              = apiv1.Block
	Bridge             = apiv1.Bridge
	BridgeCheck        = apiv1.BridgeCheck
	Change             = apiv1.Change
	ChangeRequest      = apiv1.ChangeRequest
	Chaos              = apiv1.Chaos
	ChaosClaim         = apiv1.ChaosClaim
	ChaosOrder         = apiv1.ChaosOrder
	CheckResult        = apiv1.CheckResult
	ChecksumRequest    = apiv1.ChecksumRequest
	Connection         = apiv1.Connection
	CopyState          = apiv1.CopyState
	Disk               = apiv1.Disk
	DiskCopy           = apiv1.DiskCopy
	DiskFile           = apiv1.DiskFile
	DiskMove           = apiv1.DiskMove
	DiskMoveRequest    = apiv1.DiskMoveRequest
	DisksRequest       = apiv1.DisksRequest
	DomainInfo         = apiv1.DomainInfo
	DrainRequest       = apiv1.DrainRequest
	Drained            = apiv1.Drained
	Error              = apiv1.Error
	Failover           = apiv1.Failover
	FailoverRequest    = apiv1.FailoverRequest
	File               = apiv1.File
	Firmware           = apiv1.Firmware
	FirstCopy          = apiv1.FirstCopy
	FunctionStats      = apiv1.FunctionStats
	Guest              = apiv1.Guest
	GuestChange        = apiv1.GuestChange
	GuestDisks         = apiv1.GuestDisks
	GuestNeeds         = apiv1.GuestNeeds
	Health             = apiv1.Health
	History            = apiv1.History
	HostEvent          = apiv1.HostEvent
	HostEventDetails   = apiv1.HostEventDetails
	HostEventResult    = apiv1.HostEventResult
	HostGuest          = apiv1.HostGuest
	Image              = apiv1.Image
	KeepRequest        = apiv1.KeepRequest
	KeptDisks          = apiv1.KeptDisks
	LeftGuest          = apiv1.LeftGuest
	LeftOut            = apiv1.LeftOut
	LogStatus          = apiv1.LogStatus
	Managers           = apiv1.Managers
	Moment             = apiv1.Moment
	MovedDisk          = apiv1.MovedDisk
	Needs              = apiv1.Needs
	NodeStatus         = apiv1.NodeStatus
	Octets             = apiv1.Octets
	OffProblems        = apiv1.OffProblems
	OlderDisks         = apiv1.OlderDisks
	Path               = apiv1.Path
	Paths              = apiv1.Paths
	PlanStep           = apiv1.PlanStep
	PlanStepResult     = apiv1.PlanStepResult
	ProbeRequest       = apiv1.ProbeRequest
	ProtectRequest     = apiv1.ProtectRequest
	Protected          = apiv1.Protected
	ProtectionStatus   = apiv1.ProtectionStatus
	RecoverRequest     = apiv1.RecoverRequest
	Rehearsal          = apiv1.Rehearsal
	RehearsalRequest   = apiv1.RehearsalRequest
	RestoreRequest     = apiv1.RestoreRequest
	RestoreResult      = apiv1.RestoreResult
	Role               = apiv1.Role
	Room               = apiv1.Room
	ScaleCreateRequest = apiv1.ScaleCreateRequest
	ScaleGroup         = apiv1.ScaleGroup
	ScaleMember        = apiv1.ScaleMember
	ScaleRequest       = apiv1.ScaleRequest
	ScaleStats         = apiv1.ScaleStats
	Snapshot           = apiv1.Snapshot
	SnapshotDisk       = apiv1.SnapshotDisk
	SnapshotRead       = apiv1.SnapshotRead
	SnapshotRequest    = apiv1.SnapshotRequest
	Stale              = apiv1.Stale
	Stamped            = apiv1.Stamped
	Stats              = apiv1.Stats
	Status             = apiv1.Status
	TuneRequest        = apiv1.TuneRequest
	Tuning             = apiv1.Tuning
	Unprotected        = apiv1.Unprotected
	User               = apiv1.User
	Verification       = apiv1.Verification
	VerifyRequest      = apiv1.VerifyRequest
)

// These constants have moved to package apiv1.
//
// Deprecated: Use the same names in package apiv1.
const (
	CodeBadRequest       = apiv1.CodeBadRequest
	CodeConflict         = apiv1.CodeConflict
	CodeFailed           = apiv1.CodeFailed
	CodeForbidden        = apiv1.CodeForbidden
	CodeLeads            = apiv1.CodeLeads
	CodeNoRoom           = apiv1.CodeNoRoom
	CodeNotFound         = apiv1.CodeNotFound
	CodeNotLeader        = apiv1.CodeNotLeader
	CodeOlderDisks       = apiv1.CodeOlderDisks
	CodeRefused          = apiv1.CodeRefused
	CodeUnknown          = apiv1.CodeUnknown
	CodeUnreachable      = apiv1.CodeUnreachable
	CopyDone             = apiv1.CopyDone
	CopyFailed           = apiv1.CopyFailed
	CopyLost             = apiv1.CopyLost
	CopyNext             = apiv1.CopyNext
	Copying              = apiv1.Copying
	CrashConsistent      = apiv1.CrashConsistent
	Decided              = apiv1.Decided
	DefaultFreezeTimeout = apiv1.DefaultFreezeTimeout
	DefaultScaleWatch    = apiv1.DefaultScaleWatch
	Delivered            = apiv1.Delivered
	EventDead            = apiv1.EventDead
	EventDrained         = apiv1.EventDrained
	EventIgnored         = apiv1.EventIgnored
	EventNoted           = apiv1.EventNoted
	EventStranger        = apiv1.EventStranger
	EventUndrained       = apiv1.EventUndrained
	Forwarded            = apiv1.Forwarded
	FreezeAuto           = apiv1.FreezeAuto
	FreezeOff            = apiv1.FreezeOff
	FreezeOn             = apiv1.FreezeOn
	Frozen               = apiv1.Frozen
	IndexSeen            = apiv1.IndexSeen
	LastHeartbeat        = apiv1.LastHeartbeat
	Loaded               = apiv1.Loaded
	MaxBlocks            = apiv1.MaxBlocks
	MaxFreezeTimeout     = apiv1.MaxFreezeTimeout
	MaxPause             = 10
	MaxSums              = apiv1.MaxSums
	Monitor              = apiv1.Monitor
	NextBackupWithin     = apiv1.NextBackupWithin
	NoESPWarning         = apiv1.NoESPWarning
	Operator             = apiv1.Operator
	Ordered              = apiv1.Ordered
	OrderedBy            = apiv1.OrderedBy
	ProbeEpochs          = apiv1.ProbeEpochs
	ProbeFailures        = apiv1.ProbeFailures
	ProbeInterval        = apiv1.ProbeInterval
	Received             = apiv1.Received
	Replied              = apiv1.Replied
	RestartAfter         = apiv1.RestartAfter
	RestartsPerHour      = apiv1.RestartsPerHour
	Running              = apiv1.Running
	SettledAfter         = apiv1.SettledAfter
	SnapshotLease        = apiv1.SnapshotLease
	StaleHeader          = apiv1.StaleHeader
	StuckAfter           = apiv1.StuckAfter
	SyncStep             = apiv1.SyncStep
	ThawTimeout          = apiv1.ThawTimeout
	Viewer               = apiv1.Viewer
	WasOff               = apiv1.WasOff
)

// These variables have moved to package apiv1.
//
// Deprecated: Use the same names in package apiv1.
var (
	ErrNoDomain = apiv1.ErrNoDomain
	Roles       = apiv1.Roles
)

// AsError calls [apiv1.AsError].
//
// Deprecated: Use [apiv1.AsError].
func AsError(err error) *Error {
	return apiv1.AsError(err)
}

// DidYouMean calls [apiv1.DidYouMean].
//
// Deprecated: Use [apiv1.DidYouMean].
func DidYouMean(typed string, known []string) string {
	return apiv1.DidYouMean(typed, known)
}

// Failovers calls [apiv1.Failovers].
//
// Deprecated: Use [apiv1.Failovers].
func Failovers(events []core.Event, domain string) []Failover {
	return apiv1.Failovers(events, domain)
}

// Failure calls [apiv1.Failure].
//
// Deprecated: Use [apiv1.Failure].
func Failure(code, advice, format string, args ...any) *Error {
	return apiv1.Failure(code, advice, format, args...)
}

// GuestOf calls [apiv1.GuestOf].
//
// Deprecated: Use [apiv1.GuestOf].
func GuestOf(p ProtectionStatus) Guest {
	return apiv1.GuestOf(p)
}

// GuestRow calls [apiv1.GuestRow].
//
// Deprecated: Use [apiv1.GuestRow].
func GuestRow(domain string) string {
	return apiv1.GuestRow(domain)
}

// IsCopy calls [apiv1.IsCopy].
//
// Deprecated: Use [apiv1.IsCopy].
func IsCopy(d DomainInfo, err error) bool {
	return apiv1.IsCopy(d, err)
}

// ProbeTimeout calls [apiv1.ProbeTimeout].
//
// Deprecated: Use [apiv1.ProbeTimeout].
func ProbeTimeout(epoch time.Duration) time.Duration {
	return apiv1.ProbeTimeout(epoch)
}

// Wake calls [apiv1.Wake].
//
// Deprecated: Use [apiv1.Wake].
func Wake(guest, state string) string {
	return apiv1.Wake(guest, state)
}

// WatchDrained calls [apiv1.WatchDrained].
//
// Deprecated: Use [apiv1.WatchDrained].
func WatchDrained(node string, stops bool, copies func(Status) []string) func(Status) (Drained, error) {
	return apiv1.WatchDrained(node, stops, copies)
}

// WatchFirstCopy calls [apiv1.WatchFirstCopy].
//
// Deprecated: Use [apiv1.WatchFirstCopy].
func WatchFirstCopy(began core.Protection) func(ProtectionStatus) FirstCopy {
	return apiv1.WatchFirstCopy(began)
}

// WatchHealth calls [apiv1.WatchHealth].
//
// Deprecated: Use [apiv1.WatchHealth].
func WatchHealth(domain string, settledAfter time.Duration) func(Status) (Health, error) {
	return apiv1.WatchHealth(domain, settledAfter)
}
