package image

import (
	"errors"
	"strings"
	"testing"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// faultyPool records the calls to a pool, and lets one of them fail.
type faultyPool struct {
	pool  storagePool
	calls jobSteps
}

func (p *faultyPool) Refresh(flags uint32) error {
	if err := p.calls.step("refresh"); err != nil {
		return err
	}
	return p.pool.Refresh(flags)
}

func (p *faultyPool) GetXMLDesc(flags libvirt.StorageXMLFlags) (string, error) {
	if err := p.calls.step("describe"); err != nil {
		return "", err
	}
	return p.pool.GetXMLDesc(flags)
}

func (p *faultyPool) GetInfo() (*libvirt.StoragePoolInfo, error) {
	if err := p.calls.step("measure"); err != nil {
		return nil, err
	}
	return p.pool.GetInfo()
}

func (p *faultyPool) ListStorageVolumes() ([]string, error) {
	if err := p.calls.step("list"); err != nil {
		return nil, err
	}
	return p.pool.ListStorageVolumes()
}

func (p *faultyPool) LookupStorageVolByName(name string) (*libvirt.StorageVol, error) {
	if err := p.calls.step("find"); err != nil {
		return nil, err
	}
	return p.pool.LookupStorageVolByName(name)
}

func (p *faultyPool) StorageVolCreateXML(xml string, flags libvirt.StorageVolCreateFlags) (*libvirt.StorageVol, error) {
	if err := p.calls.step("create"); err != nil {
		return nil, err
	}
	return p.pool.StorageVolCreateXML(xml, flags)
}

func TestFailedCallToAPoolEndsTheOperation(t *testing.T) {
	inspect := func(p storagePool) error {
		_, err := destination{taken: map[string]bool{}}.withVolumesOf(p)
		return err
	}
	create := func(p storagePool) error {
		_, err := newVolume(p, apiv1.MovedDisk{To: "/dev/vg/a", Total: 512})
		return err
	}
	find := func(p storagePool) error {
		_, err := findVolume(p, "/dev/vg/a")
		return err
	}

	pool := startPool(t, moveHost(t), logicalPool)
	for name, c := range map[string]struct {
		operation      func(storagePool) error
		failing, calls string
		harmless       bool
	}{
		"inspect, no refresh":    {operation: inspect, failing: "refresh", calls: "refresh describe measure list", harmless: true},
		"inspect, no definition": {operation: inspect, failing: "describe", calls: "refresh describe"},
		"inspect, no size":       {operation: inspect, failing: "measure", calls: "refresh describe measure"},
		"inspect, no list":       {operation: inspect, failing: "list", calls: "refresh describe measure list"},
		"create, no definition":  {operation: create, failing: "describe", calls: "describe"},
		"create, refused":        {operation: create, failing: "create", calls: "describe create"},
		"find, no refresh":       {operation: find, failing: "refresh", calls: "refresh"},
		"find, no answer":        {operation: find, failing: "find", calls: "refresh find"},
	} {
		t.Run(name, func(t *testing.T) {
			want := errStepFailed
			if c.harmless {
				want = nil
			}
			p := &faultyPool{pool: pool, calls: jobSteps{failing: c.failing}}
			if err := c.operation(p); !errors.Is(err, want) {
				t.Errorf("got the error %v, want %v", err, want)
			}
			if got := strings.Join(p.calls.steps, " "); got != c.calls {
				t.Errorf("got the calls %q, want %q", got, c.calls)
			}
		})
	}
}

func TestUnknownPoolIsNotUsed(t *testing.T) {
	err := withPool(t.Context(), moveHost(t), "none", func(storagePool) error { return nil })
	if !virt.HasCode(err, libvirt.ERR_NO_STORAGE_POOL) {
		t.Errorf("got %v, want libvirt's error for an unknown pool", err)
	}
}
