package replication

import (
	"context"
	"os"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/internal/storageid"
)

func TestAddedDiskStaysEncrypted(t *testing.T) {
	examine := func(_ context.Context, path string) (storageid.Encryption, error) {
		switch path {
		case "/crypt":
			return storageid.Encrypted, nil
		case "/plain":
			return storageid.Unencrypted, nil
		}
		return 0, os.ErrDeadlineExceeded
	}
	hadVDA := core.Order{Disks: true, Origins: map[string]core.Origin{"vda": {}}}
	recorded := hadVDA
	recorded.Encrypted = []string{"vda"}
	for name, c := range map[string]struct {
		known    core.Order
		vda, vdb string
		want     string
	}{
		"beside a plain disk":      {hadVDA, "/plain", "/crypt", "vdb"},
		"beside an encrypted disk": {recorded, "/crypt", "/crypt", "vdb"},
		"the first disks":          {core.Order{}, "/crypt", "/crypt", "vda vdb"},
		"plain":                    {hadVDA, "/plain", "/plain", ""},
		"an earlier protection":    {hadVDA, "/crypt", "/crypt", "vdb"},
		"recorded already":         {core.Order{Encrypted: []string{"vda"}}, "/hung", "/crypt", "vdb"},
		"without origins":          {core.Order{Disks: true}, "/crypt", "/crypt", ""},
		"on the network":           {hadVDA, "/hung", "rbd:pool/a", ""},
		"a copy of hamgr":          {hadVDA, "/hung", "/copy", ""},
		"unknown":                  {hadVDA, "/plain", "/hung", "error"},
	} {
		volumes, origins := make([]image.Disk, 2), map[string]core.Origin{"vda": {}, "vdb": {}}
		volumes[0].Target, volumes[0].Image.Path, volumes[1].Target, volumes[1].Image.Path = "vda", c.vda, "vdb", c.vdb
		if c.vdb == "/copy" {
			delete(origins, "vdb")
		}
		got, err := addedEncrypted(t.Context(), c.known, origins, volumes, examine)
		if err != nil {
			got = append(got, "error")
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
