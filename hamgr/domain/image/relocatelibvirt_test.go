package image

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"testing"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/qmp/qmptest"
)

func TestStateOfADisk(t *testing.T) {
	d := domainFromXML(t, `<devices><disk type='file'><source file='/old.raw'/><target dev='vda'/>
		<mirror type='network' job='copy'><source protocol='rbd' name='vms/a'><host name='mon1'/></source></mirror></disk>`+
		fileDisk("vdb", "/other.raw")+`</devices>`)
	if got, want := stateOfDisk(d, "vda"), (diskState{domain: d, source: "/old.raw", copyTo: "rbd://mon1/vms/a"}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}

	got, err := libvirtDisk{host: moveHost(t), guest: "none", target: "vda"}.state(t.Context())
	if got != (diskState{}) || err != nil {
		t.Errorf("got %+v and %v for an unknown guest, want nothing", got, err)
	}
}

// rawDiskHost is the guestHost of a guest whose disk vda is a raw file. It has a QEMU, unlike libvirt's test driver,
// which receives the calls for block jobs and names them in its refusals.
type rawDiskHost struct {
	definition *libvirtxml.Domain
	handle     *libvirt.Domain
	noJob      bool // the first call, which asks for a running job, finds none
}

func (h *rawDiskHost) Inspect(context.Context, string) (virt.Info, error) {
	return virt.Info{Domain: h.definition}, nil
}

func (h *rawDiskHost) Monitor(string) *qmp.Client {
	replies := map[string]string{
		"query-block":             `[{"qdev": "a", "inserted": {"node-name": "top"}}]`,
		"query-named-block-nodes": `[{"node-name": "top", "drv": "file"}]`,
		"query-blockstats":        `[{"node-name": "top"}]`,
	}
	return qmp.New(qmptest.NewMonitor(func(command string, _ json.RawMessage, _ []*os.File) (any, error) {
		if replies[command] == "" {
			return nil, errors.New("unexpected command")
		}
		return json.RawMessage(replies[command]), nil
	}))
}

func (h *rawDiskHost) WithDomain(_ context.Context, _, _ string, f func(*libvirt.Domain) error) error {
	if h.noJob {
		h.noJob = false
		return nil
	}
	return f(h.handle)
}

func TestCopyStartsOnlyIfNoJobIsRunning(t *testing.T) {
	handle := startGuest(t, moveHost(t), fileDisk("vda", "/a.raw"))
	definition := domainFromXML(t,
		`<devices><disk type='file'><source file='/a.raw'/><target dev='vda'/><alias name='a'/></disk></devices>`)
	to := newImage{source: fileSource("/new.raw")}
	for name, c := range map[string]struct {
		target string
		noJob  bool
		to     newImage
		err    string
	}{
		"no job":                       {target: "vda", noJob: true, to: to, err: "virDomainBlockCopy"},
		"no answer about jobs":         {target: "vda", to: to, err: "virDomainGetBlockJobInfo"},
		"the job to continue has gone": {target: "vda", noJob: true, err: "failed or was cancelled"},
		"an unknown disk":              {target: "vdb", noJob: true, to: to, err: "mover has no writable disk vdb"},
	} {
		t.Run(name, func(t *testing.T) {
			h := &rawDiskHost{definition: definition, handle: handle, noJob: c.noJob}
			wantError(t, libvirtDisk{host: h, guest: "mover", target: c.target}.copy(t.Context(), c.to, "raw", nil), c.err)
		})
	}
}

func TestStateIsUnknownWithoutAnAnswerAboutJobs(t *testing.T) {
	h := &rawDiskHost{handle: new(libvirt.Domain)} // libvirt rejects this handle.
	_, err := libvirtDisk{host: h, guest: "mover", target: "vda"}.state(t.Context())
	wantError(t, err, "virDomainGetBlockJobInfo")
}
