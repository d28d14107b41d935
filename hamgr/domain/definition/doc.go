// Package definition manages the persistent libvirt definitions of guests, and the files that belong to them: UEFI
// variables, TPM state and saved memory. It starts guests from their definitions, tunes definitions, restores them from
// backups, and removes them when a guest has moved to another host.
package definition
