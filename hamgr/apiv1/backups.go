package apiv1

import "time"

// BackupReport tells the cluster the result of a backup, so that it can raise or clear the backup alarm.
type BackupReport struct {
	// Error is why the backup failed. It is empty after a success.
	Error string `json:"error,omitempty"`
	// OverdueAfterS is after how many seconds without a successful backup the alarm is raised. With 0 it never is.
	// If the field is absent, the previous setting remains.
	OverdueAfterS *int64 `json:"overdue_after_s,omitempty"`
	// Node and Path say where a successful backup was written.
	Node string `json:"node,omitempty"`
	Path string `json:"path,omitempty"`
}

// BackupMismatch tells the cluster that a backup has found a change in the replica that no write explains.
type BackupMismatch struct {
	Cause string `json:"cause"`
}

// BackupClaimRequest asks whether a host should make a guest's scheduled backup. Repeating it renews the claim.
type BackupClaimRequest struct {
	Node string `json:"node"`
	// Dir is the absolute path of the backup directory. Only hosts that use the same path share the work.
	Dir string `json:"dir"`
	// Run is when the command started on Node, and identifies that command.
	Run time.Time `json:"run"`
	// Since is the start of the period in which the guest needs one backup.
	Since time.Time `json:"since"`
	// Repeat asks for another backup in the same period, if Node made the previous one.
	Repeat bool `json:"repeat,omitempty"`
	// LacksNewest means that Dir on Node does not contain the guest's newest backup. The host that made it goes first then.
	LacksNewest bool `json:"lacks_newest,omitempty"`
	// WaitedS is how many seconds the command has been running.
	WaitedS int64 `json:"waited_s,omitempty"`
	// End gives up the claim. Written then says whether the backup exists.
	End     bool `json:"end,omitempty"`
	Written bool `json:"written,omitempty"`
}

// BackupShareRequest is a BackupClaimRequest for many guests. Repeating it renews all claims of the command.
type BackupShareRequest struct {
	BackupClaimRequest
	// Guests are those that still need a backup, in the order in which Node would write them.
	Guests []string `json:"guests"`
	// Lacking lists those of Guests for which LacksNewest is true.
	Lacking []string `json:"lacking,omitempty"`
}

// BackupShare is the response to a BackupShareRequest.
type BackupShare struct {
	// Turns has an entry for each guest that was decided. The others were left for the next request.
	Turns map[string]BackupTurn `json:"turns"`
	// AgainMS is the time after which to repeat the request, in milliseconds. It replaces that of each turn.
	AgainMS int64 `json:"again_ms"`
}

// BackupTurn is the response to a BackupClaimRequest. If neither Granted nor Skip is set, the host must wait.
type BackupTurn struct {
	// Granted means that the host should make the backup.
	Granted bool `json:"granted,omitempty"`
	// Skip means that the host has nothing to do for this guest.
	Skip bool `json:"skip,omitempty"`
	// Reason says why the claim was not granted.
	Reason string `json:"reason,omitempty"`
	// AgainMS is the time after which to repeat the request, in milliseconds.
	AgainMS int64 `json:"again_ms,omitempty"`
}
