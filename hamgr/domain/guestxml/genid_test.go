package guestxml

import (
	"testing"
	"uuid"

	"github.com/hamgr/hamgr/test/check"
)

func TestOnlyAnExistingGenerationIDIsRenewed(t *testing.T) {
	const old = "6f1d3c0a-52f4-4c7e-9d59-0c1b7a3e8f21"
	for content, want := range map[string]bool{"<genid>" + old + "</genid>": true, "<genid/>": true, "": false} {
		tree, err := ReadTree("<domain>" + content + "</domain>")
		check.Must(t, err)
		renewed := tree.RenewGenerationID()
		id := tree.SelectElement("genid").NotNil().Text()
		if _, err := uuid.Parse(id); renewed != want || (err == nil) != want || id == old {
			t.Errorf("%q: got %t and the ID %q, want a new one: %t", content, renewed, id, want)
		}
	}
}
