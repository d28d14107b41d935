package standby

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/test/check"
)

func treeWith(t *testing.T, devices string) guestxml.Tree {
	t.Helper()
	d, err := guestxml.ReadTree("<domain type='kvm'><name>g1</name><uuid>fa634761-98f6-40c2-bc7a-8ceeb54e746e</uuid><devices>" + devices + "</devices></domain>")
	must(t, err)
	return d
}

const bootedDisk = `<disk type='file' device='disk'><source file='/x/vda.qcow2'/><target dev='vda'/></disk>`

var must = check.Must
