// Package definition manages the persistent libvirt definitions of guests, and the files that belong to them: UEFI
// variables, TPM state and saved memory. It starts guests from their definitions, tunes definitions, restores them from
// backups, and removes them when a guest has moved to another host.
//
// Start with persistent.go.
//
//	the next start  start.go, next*.go, withimages.go, record.go, digest.go
//	its files       firmware.go, permissions.go, preserve.go
//	snapshots       stored.go, storedwatch.go
//	tuning          tune*.go
//	restores        restore*.go
//	removal         undefine*.go, replaceable.go, cleanup.go
package definition
