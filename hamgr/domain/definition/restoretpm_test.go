package definition

import (
	"testing"

	"github.com/hamgr/hamgr/test/check"
)

func TestRestoreAfterAKillKeepsTheOriginalTPM(t *testing.T) {
	b := newRestoreBed(t)
	killed, r := b.plan(), Replaced{TPMPath: b.tpm}
	check.Must(t, killed.keep(t.Context(), &r))
	check.Must(t, killed.replaceTPM(r))
	kept, err := b.install(b.plan())
	check.Must(t, err)
	b.wantFile(kept.TPM, "Friday's key")
	b.wantFile(b.tpm, "Monday's key")
}
