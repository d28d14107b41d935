package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/definition"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/test/check"
)

// restoreHost is a backupHost with libvirt's test driver, and one backup of web1.
type restoreHost struct {
	*backupHost
	libvirt  *virt.Host
	diskDir  string
	guests   []apiv1.HostGuest // nil if the request fails
	accepted int               // the number of requests to accept older disks
}

const restoreWeb1 = "restore web1 DIR --disks DIR/images"

func newRestoreHost(t *testing.T) *restoreHost {
	h := &restoreHost{backupHost: newBackupHost(t), diskDir: t.TempDir(), guests: []apiv1.HostGuest{}}
	h.mux.HandleFunc("GET /v1/guests", func(w http.ResponseWriter, _ *http.Request) {
		if h.guests == nil {
			w.WriteHeader(http.StatusInternalServerError)
		}
		_ = json.NewEncoder(w).Encode(h.guests)
	})
	h.mux.HandleFunc("POST /v1/guests/{guest}/disks", func(w http.ResponseWriter, _ *http.Request) {
		h.accepted++
		_ = json.NewEncoder(w).Encode(apiv1.GuestDisks{})
	})

	cfg := config.Config{LibvirtURI: "test:///default", DataDir: t.TempDir(), DiskDir: h.diskDir}
	before := loadConfig
	loadConfig = func(string, string) (config.Config, error) { return cfg, nil }
	var err error
	h.libvirt, err = virt.Open(t.Context(), cfg.LibvirtURI)
	check.Must(t, err)
	t.Cleanup(func() {
		for _, name := range []string{"web1", "trial", "alone"} {
			_ = h.libvirt.WithDomain(context.Background(), name, "undefine", (*libvirt.Domain).Undefine)
		}
		h.libvirt.Close()
		loadConfig = before
	})

	p := &h.status.Protections[0]
	p.Mode, p.Prefer, p.Input = core.ModeRestart, "h2", true
	h.want(0, "backup web1 DIR")
	return h
}

func (h *restoreHost) autostart(name string) bool {
	_, on, err := h.libvirt.StartSettings(h.Context(), name)
	check.Must(h, err)
	return on
}

func (h *restoreHost) options(uuid string) *apiv1.RestoredOptions {
	q, err := definition.RestoredOptions(h.diskDir, uuid)
	check.Must(h, err)
	return q
}

func TestRestoreBesideTheGuest(t *testing.T) {
	h := newRestoreHost(t)
	h.guests = []apiv1.HostGuest{{Domain: "web1", UUID: snapshotUUID, Node: "h1", Running: true}, {Domain: "db1", Node: "h3"}}
	out := h.want(0, restoreWeb1+" --name trial", "trial is restored", "addresses and keys of web1",
		"virsh undefine trial --nvram && rm "+h.dir+"/images/trial-20200101T120000Z-vda.qcow2\n", "virsh start trial")
	xml, err := h.libvirt.PersistentDefinition(t.Context(), "trial")
	check.Must(t, err)
	if strings.Contains(xml, snapshotUUID) || !strings.Contains(xml, "/images/trial-") || h.autostart("trial") {
		t.Errorf("got %s, want a copy with its own UUID and image, and without autostart", xml)
	}
	if entries, _ := os.ReadDir(h.diskDir); len(entries) > 0 || h.accepted > 0 || strings.Contains(out, "could not be asked") ||
		strings.Contains(out, "would share") {
		t.Errorf("got the records %v, %d accepted disks and %q, want nothing about web1", entries, h.accepted, out)
	}

	h.want(4, restoreWeb1+" --name trial", "trial exists on this host")
	h.want(4, restoreWeb1+" --name db1", "db1 exists on h3")
	h.status.Protections[0].Domain = "mail"
	h.want(4, restoreWeb1+" --name mail", "mail exists on h1")
	h.want(2, restoreWeb1+" --name web1", "another name")
	for _, name := range []string{"", "a/b", "a\x01", "\xff", virt.RehearsalName, strings.Repeat("a", maxCopyName+1)} {
		h.want(2, "backup "+restoreWeb1+" --name="+name, "invalid --name")
	}
	h.want(2, "rollback web1 DIR --name trial", "unknown flag")

	h.guests, h.devices = nil, "<disk type='file'><source file='/srv/quorum'/><target dev='vdq'/></disk>"
	h.want(0, "backup web1 DIR")
	h.want(0, restoreWeb1+" --name alone -o json", `"domain": "alone"`, `"copy_of": "web1"`, "could not be asked",
		"would share with web1: vdq (/srv/quorum)")
	h.devices = "<future/>"
	h.want(0, "backup web1 DIR")
	h.want(1, restoreWeb1+" --name other", "cannot be isolated")
}

// A guest without a serial console, such as Windows, can be tested only through its display.
func TestRestoredCopyHasAReachableDisplay(t *testing.T) {
	h := newRestoreHost(t)
	h.devices = "<graphics type='vnc' port='5901' listen='0.0.0.0'/>"
	h.want(0, "backup web1 DIR")
	h.want(0, restoreWeb1+" --name trial")
	xml, err := h.libvirt.PersistentDefinition(t.Context(), "trial")
	check.Must(t, err)
	if !strings.Contains(xml, "<listen type='socket'/>") || strings.Contains(xml, "0.0.0.0") {
		t.Errorf("got %s, want a display that listens only on a socket of its own", xml)
	}
}

func TestRestoreKeepsAutostartAndOptions(t *testing.T) {
	h := newRestoreHost(t)
	h.want(4, restoreWeb1, "still protected")
	h.status.Protections = nil
	for _, g := range []apiv1.HostGuest{
		{UUID: snapshotUUID, Node: "h2", Autostart: new(false)}, // a definition that hamgr has yet to remove
		{UUID: snapshotUUID, Node: "h1", Autostart: new(true)},
		{UUID: snapshotUUID, Node: "h1"},
		{UUID: "another", Node: "h2", Autostart: new(true)},
	} {
		g.Domain = "web1"
		h.guests = []apiv1.HostGuest{g}
		out := h.want(0, restoreWeb1+" --yes", "hamgr protect web1\n", "keeps the options")
		if strings.Contains(out, "virsh autostart") || !h.autostart("web1") {
			t.Errorf("%+v: got the autostart %v and %q", g, h.autostart("web1"), out)
		}
	}
	want := &apiv1.RestoredOptions{Domain: "web1", Mode: core.ModeRestart, Prefer: "h2"}
	if got := h.options(snapshotUUID); !reflect.DeepEqual(got, want) || h.accepted != 4 {
		t.Errorf("got the options %+v and %d accepted disks, want %+v and 4", got, h.accepted, want)
	}

	h.want(0, "backup web1 DIR", "will not contain its options")
	if out := h.want(0, restoreWeb1+" --yes"); h.options(snapshotUUID) != nil || strings.Contains(out, "keeps the options") {
		t.Errorf("got %q, and options that this backup does not have", out)
	}
	check.Must(t, os.WriteFile(filepath.Join(h.diskDir, "restored"), nil, 0o600))
	if out := h.want(0, "restore web1 DIR/web1-20200101T120000Z --disks DIR/images --yes", "were not saved"); strings.Contains(out, "keeps the") {
		t.Errorf("got %q, although the options are lost", out)
	}
	h.guests = nil
	h.want(0, restoreWeb1+" --yes", "could not be asked")
}

func TestRestoreLeavesOnlyOneAutostart(t *testing.T) {
	h := newRestoreHost(t)
	h.status.Protections = nil
	const commands = "run virsh autostart --disable web1 there, and then virsh autostart web1 here"
	for _, elsewhere := range []*bool{new(true), nil} {
		h.guests = nil
		h.want(0, restoreWeb1+" --yes") // The next restore has to turn autostart off.
		h.guests = []apiv1.HostGuest{{Domain: "web1", UUID: snapshotUUID, Node: "h2", Autostart: elsewhere}}
		out := h.want(0, restoreWeb1+" --yes", "left off, because h2 could", commands, "hamgr protect also")
		if h.autostart("web1") || !h.options(snapshotUUID).Autostart {
			t.Errorf("got the autostart %t, the options %+v and %q, want it only in the options",
				h.autostart("web1"), h.options(snapshotUUID), out)
		}
	}

	h.want(0, "backup web1 DIR", "will not contain its options")
	if out := h.want(0, restoreWeb1+" --yes", commands); h.autostart("web1") || strings.Contains(out, "hamgr protect also") {
		t.Errorf("got the autostart %t and %q for a backup without options", h.autostart("web1"), out)
	}
}

func TestRestoreWithoutAutostartWarnsOfAnotherHostsAutostart(t *testing.T) {
	h := newRestoreHost(t)
	h.noAutostart = true
	h.want(0, "backup web1 DIR")
	h.status.Protections = nil
	h.guests = []apiv1.HostGuest{{Domain: "web1", UUID: snapshotUUID, Node: "h2", Autostart: new(true)}}
	out := h.want(0, restoreWeb1, "h2 could start a second copy")
	if h.autostart("web1") || h.options(snapshotUUID).Autostart || strings.Contains(out, "left off") {
		t.Errorf("got the options %+v and %q, want no autostart now or later", h.options(snapshotUUID), out)
	}
}

func TestSeveralGuests(t *testing.T) {
	h := newBackupHost(t)
	h.want(3, "backup list --all DIR", "there is no backup in")
	for _, name := range []string{"web1", "db1", "mail"} {
		h.want(0, "backup "+name+" DIR")
	}
	h.want(0, "backup verify web1 db1 web1 DIR", "Verified 2 backups")
	h.want(0, "backup verify --all DIR", "Verified 3 backups")
	h.want(0, "backup list --all DIR/web1-20200101T120000Z", "web1-")
	h.want(3, "backup list web1 wbe2 DIR", "there is no backup of wbe2")
	h.want(4, "backup list web1 db1 DIR/web1-20200101T120000Z", "is a backup of web1")
	h.want(2, "backup list --all web1 DIR", "the only argument")
	h.want(2, "backup list", "expected")
	h.want(2, "backup prune web1 db1 DIR --keep-last 1", "expected two arguments")

	check.Must(t, os.Remove(filepath.Join(h.dir, "db1-20200102T120000Z/backup.json")))
	h.want(1, "backup verify --all DIR -o json", `"domain": "db1"`, "1 of 3 backups failed", "hamgr backup db1 DIRECTORY")
	h.want(0, "backup list web1 db1 DIR", "unreadable")
}

func TestRestoreWarnsIfTheClusterStateIsUnknown(t *testing.T) {
	h := newRestoreHost(t)
	h.status.Protections, h.status.Index = nil, 0
	h.want(0, restoreWeb1, "could not be asked about the guest")
}

func TestFailedRestoreSavesNoOptions(t *testing.T) {
	h := newRestoreHost(t)
	h.status.Protections = nil
	check.Must(t, os.WriteFile(filepath.Join(h.dir, "images"), nil, 0o600))
	h.want(1, restoreWeb1, "web1 was not restored")
	if got := h.options(snapshotUUID); got != nil || h.accepted > 0 {
		t.Errorf("got the options %+v and %d accepted disks, want none", got, h.accepted)
	}
}

func TestNameOfACopyIsNotFreeIfLibvirtCannotTell(t *testing.T) {
	h := newRestoreHost(t)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	a := &app{&command.App{URL: h.url}}
	j := &backupJob{app: a, guest: "web1", copyName: "trial", host: h.libvirt}
	if _, err := j.asCopy(ctx, definition.FromBackup{}, &restoreResult{}); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want the error of the lookup", err)
	}
}

func TestArgumentsForSeveralGuests(t *testing.T) {
	for _, c := range []struct {
		all  bool
		args []string
		want string
	}{
		{true, []string{"dir"}, "<nil>"},
		{true, nil, "with --all"},
		{true, []string{""}, "with --all"},
		{true, []string{"a", "dir"}, "with --all"},
		{false, []string{"a", "b", "dir"}, "<nil>"},
		{false, []string{"dir"}, "expected"},
		{false, []string{"a", "", "dir"}, "expected"},
	} {
		if got := fmt.Sprint((&backupJob{all: c.all}).checkGuestsAndDirectory(c.args)); !strings.HasPrefix(got, c.want) {
			t.Errorf("--all=%v %q: got %s, want %s", c.all, c.args, got, c.want)
		}
	}
}

func TestHelpDescribesAllForItsCommand(t *testing.T) {
	for _, c := range (&app{&command.App{}}).backup().Commands() {
		f, want := c.Flags().Lookup("all"), c.Name() == "list" || c.Name() == "verify"
		if (f.Usage == "include the backups of all guests") != want || f.Hidden == want {
			t.Errorf("%s: got %q, hidden: %v", c.Name(), f.Usage, f.Hidden)
		}
	}
}

func TestListWarnsOfANewerBackupElsewhere(t *testing.T) {
	h := newBackupHost(t)
	h.want(0, "backup web1 DIR")
	h.want(0, "backup db1 DIR")
	h.status.Protections[0].Backups.Newest = core.BackupPlace{Node: "h3", Path: "/elsewhere/web1-20990101T000000Z"}
	for _, command := range []string{"list db1 web1", "list --all", "verify --all"} {
		h.want(0, "backup "+command+" DIR", "has only older backups of web1")
	}
}

func TestUnreadableBackupWithAnotherName(t *testing.T) {
	h := newBackupHost(t)
	check.Must(t, os.MkdirAll(filepath.Join(h.dir, "renamed"), 0o700))
	check.Must(t, os.WriteFile(filepath.Join(h.dir, "renamed/backup.json"), []byte("{"), 0o600))
	for guests, want := range map[string]string{"web1": "web1", "web1 db1": "GUEST", "--all": "GUEST"} {
		h.want(1, "backup verify "+guests+" DIR", "hamgr backup "+want+" DIRECTORY")
	}
}

// GET /v1/guests omits the guests of a host that is down, and reports no error.
func TestRestoreWhileThePreviousHostIsDown(t *testing.T) {
	for state, guests := range map[string][]apiv1.HostGuest{
		"alive":  {{Domain: "web1", UUID: snapshotUUID, Node: "h2", Autostart: new(true)}},
		"silent": {},
	} {
		t.Run(state, func(t *testing.T) {
			h := newRestoreHost(t)
			h.status.Protections, h.guests = nil, guests
			h.status.Nodes = []apiv1.NodeStatus{
				{Node: core.Node{Name: "h1"}, State: "alive"}, {Node: core.Node{Name: "h2"}, State: state},
			}
			h.status.Assess()
			if out := h.want(0, restoreWeb1+" --yes"); h.autostart("web1") || !strings.Contains(out, "left off, because h2 could") {
				t.Errorf("got the autostart %t and %q, want it left off", h.autostart("web1"), out)
			}
		})
	}
}
