package image

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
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

// readyCopyHost is the guestHost of a guest whose disk vda has a dirty bitmap, and a copy that is ready.
type readyCopyHost struct {
	rawDiskHost
	failAt  int // the number of the call of Inspect that fails, or 0
	refuse  string
	actions string // of the transactions
	asked   []string
}

func (h *readyCopyHost) Inspect(ctx context.Context, name string) (virt.Info, error) {
	if h.failAt--; h.failAt == 0 {
		return virt.Info{}, errors.New("no libvirt")
	}
	return h.rawDiskHost.Inspect(ctx, name)
}

func (h *readyCopyHost) Monitor(string) *qmp.Client {
	replies := map[string]string{
		"query-block": `[{"qdev": "a", "inserted": {"node-name": "top"}}]`,
		"query-named-block-nodes": `[{"node-name": "top", "dirty-bitmaps": [{"name": "hamgr-mark", "recording": true}]},
			{"node-name": "filter", "drv": "mirror_top"}, {"node-name": "libvirt-6-format"},
			{"node-name": "libvirt-7-storage"}, {"node-name": "libvirt-7-format"}]`,
		"query-blockstats": `[{"node-name": "top"}, {"node-name": "filter", "parent": {"node-name": "top"}}]`,
		"query-block-jobs": `[{"device": "copy-vda-top", "ready": true}]`,
		"transaction":      `{}`,
	}
	return qmp.New(qmptest.NewMonitor(func(command string, args json.RawMessage, _ []*os.File) (any, error) {
		if h.asked = append(h.asked, command); command == h.refuse {
			return nil, errors.New("refused")
		}
		if command == "transaction" {
			h.actions += string(args)
		}
		return json.RawMessage(replies[command]), nil
	}))
}

func TestCopyGetsTheDirtyBitmapsButPivotsWithoutThemToo(t *testing.T) {
	const mirror = `<mirror type='file' job='copy'><source file='/new' index='%d'/></mirror>`
	copying := fmt.Sprintf(mirror, 7)
	for name, c := range map[string]struct {
		mirror, refuse string
		failAt         int
		stalled        error
		carried        bool
	}{
		"a ready copy":          {mirror: copying, carried: true},
		"no copy":               {},
		"no destination":        {mirror: `<mirror job='copy'/>`},
		"an unknown node":       {mirror: fmt.Sprintf(mirror, 8)},
		"a stalled image":       {mirror: copying, stalled: errors.New("stalled")},
		"no definition":         {mirror: copying, failAt: 1},
		"no definition later":   {mirror: copying, failAt: 2},
		"a refused transaction": {mirror: copying, refuse: "transaction"},
	} {
		h := &readyCopyHost{refuse: c.refuse, failAt: c.failAt}
		h.definition = domainFromXML(t, `<devices>
			<disk type='file'><source file='/b'/><target dev='vdb'/>`+fmt.Sprintf(mirror, 6)+`</disk>
			<disk type='file'><source file='/a'/><target dev='vda'/><alias name='a'/>`+c.mirror+`</disk></devices>`)
		disk := libvirtDisk{host: h, target: "vda"}
		disk.responding = func(context.Context, *libvirtxml.Domain) error { return c.stalled }
		verdict := errors.New("the caller's verdict")

		err := disk.copyJob(t.Context(), newImage{}, "raw", func() error { return verdict }).beforePivot()
		carried := strings.Contains(h.actions, `"node":"top"}],"node":"libvirt-7-format"`)
		if !errors.Is(err, verdict) || carried != c.carried || !carried && h.actions != "" {
			t.Errorf("%s: got %v after the actions %s, want %v, and carried = %t", name, err, h.actions, verdict, c.carried)
		}
	}
}

func TestReadyCopyLooksForTheLeftoversOfItsScan(t *testing.T) {
	h := &readyCopyHost{}
	libvirtDisk{host: h, target: "vda"}.copyJob(t.Context(), newImage{}, "raw", nil).cleanUp()
	if !slices.Contains(h.asked, "query-blockstats") {
		t.Errorf("got the commands %q, want a list of the nodes", h.asked)
	}
}
