package guest

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

func TestDecryptNeedsADisk(t *testing.T) {
	for name, c := range map[string]struct {
		flags       string
		wantCode    int
		wantError   string
		wantDecrypt bool
	}{
		"all disks":             {},
		"one disk":              {flags: "--disk vda"},
		"one disk is decrypted": {flags: "--disk vda --decrypt", wantDecrypt: true},
		"all disks are decrypted": {
			flags: "--decrypt", wantCode: 2, wantError: "--decrypt can be used only with --disk",
		},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t)
			n.Answers["POST /v1/guests/web1/disk-move"] = []any{apiv1.DiskMove{Domain: "web1", Done: true}}

			n.Want(t, c.wantCode, "", c.wantError, strings.Fields("disks web1 --move ssd "+c.flags)...)
			if got := strings.Contains(strings.Join(n.Asked, "\n"), `"decrypt":true`); got != c.wantDecrypt {
				t.Errorf("got the requests %q, want one to decrypt: %t", n.Asked, c.wantDecrypt)
			}
		})
	}
}
