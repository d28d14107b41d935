package backup

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/definition"
	"github.com/hamgr/hamgr/internal/shell"
)

// restoreResult is the JSON output of hamgr restore.
type restoreResult struct {
	Domain   string              `json:"domain"`
	CopyOf   string              `json:"copy_of,omitempty"` // with --name, the guest in the backup
	From     string              `json:"from"`
	Time     time.Time           `json:"time"` // of the backup
	Images   map[string]string   `json:"images"`
	Previous definition.Replaced `json:"previous,omitzero"`
	Missing  []string            `json:"missing,omitempty"`
	Warnings []string            `json:"warnings,omitempty"`

	Protection *apiv1.ProtectRequest `json:"protection,omitempty"` // the options that hamgr protect will use

	autostartLeftOff bool
	extracted        map[string]string // Images, before a rollback has given them the names of the previous ones
}

func (r restoreResult) describe(w io.Writer) {
	fmt.Fprintf(w, "%s is restored to its state of %s, with these images:\n", r.Domain, r.Time.Format(time.RFC3339))
	for _, target := range slices.Sorted(maps.Keys(r.Images)) {
		fmt.Fprintf(w, "  %s  %s\n", target, r.Images[target])
	}
	describeMissing(w, r.Missing)
	if len(r.Previous.Images) > 0 {
		fmt.Fprintln(w, "Its previous images stay until you delete them:")
	}
	for _, target := range slices.Sorted(maps.Keys(r.Previous.Images)) {
		fmt.Fprintf(w, "  %s  %s\n", target, r.Previous.Images[target])
	}
	if r.Previous.Definition != "" || r.Previous.TPM != "" {
		fmt.Fprintln(w, "To return to its previous state, run these commands while it is shut down:")
	}
	if r.Previous.Definition != "" {
		fmt.Fprintf(w, "  virsh define %s\n", shell.Arg(r.Previous.Definition))
	}
	if r.Previous.TPM != "" {
		fmt.Fprintf(w, "  cp %s %s  # its TPM state\n", shell.Arg(r.Previous.TPM), shell.Arg(r.Previous.TPMPath))
	}
}
