package backup

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/definition"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

// rollbackHost is a restoreHost with a local socket, on which web1 is off. Its daemon cannot start a guest.
type rollbackHost struct {
	*restoreHost
	image        string // the raw image of web1
	defaultDisks string // stands for the default of --disks
}

const notStarted = "web1 is restored, but not protected yet"

func newRollbackHost(t *testing.T) *rollbackHost {
	h := &rollbackHost{newRestoreHost(t), t.TempDir() + "/web1.img", t.TempDir() + "/images"}
	p := &h.status.Protections[0]
	p.UUID, p.Phase = snapshotUUID, core.Off
	h.devices = "<future/>" // This skips the trial start, which the test driver cannot do.
	h.want(0, "backup web1 DIR")
	h.mux.HandleFunc("POST /v1/protections/web1/stop", func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(p)
	})
	check.Must(t, errors.Join(os.WriteFile(h.image, []byte("Friday"), 0o600), h.libvirt.Define(t.Context(), web1On(h.image))))

	t.Setenv("HAMGR_URL", "") // A rollback needs the local socket.
	socket := filepath.Join(h.diskDir, "s")
	listener, err := net.Listen("unix", socket)
	check.Must(t, err)
	server, usual := &http.Server{Handler: h.mux}, command.ConfigPath
	go server.Serve(listener)
	t.Cleanup(func() {
		server.Close()
		command.ConfigPath = usual
	})
	command.ConfigPath = filepath.Join(t.TempDir(), "hamgr.yaml")
	check.Must(t, os.WriteFile(command.ConfigPath, []byte("socket: "+socket), 0o600))
	if cfg, err := config.Load(command.ConfigPath, ""); cfg.Socket != socket {
		t.Fatalf("got the socket %s (%v), want the test's own", cfg.Socket, err)
	}
	return h
}

func web1On(path string) string {
	return "<domain type='test'><name>web1</name><uuid>" + snapshotUUID + "</uuid><memory>1024</memory><os><type>hvm</type></os>" +
		"<devices><disk type='file'><source file='" + path + "'/><target dev='vda'/></disk></devices></domain>"
}

// rollBack runs the command, and checks that its output has each text, or lacks one that starts with "!".
func (h *rollbackHost) rollBack(flags string, texts ...string) {
	h.Helper()
	var out strings.Builder
	a := &command.App{Out: &out, ErrOut: &out}
	root := a.Root(Commands)
	c, _, err := root.Find([]string{"rollback"})
	check.Must(h, err)
	check.Must(h, c.Flags().Lookup("disks").Value.Set(h.defaultDisks))
	a.Run(h.Context(), root, append([]string{"rollback", "web1", h.dir}, strings.Fields(flags)...))
	for _, text := range texts {
		if text, unwanted := strings.CutPrefix(text, "!"); strings.Contains(out.String(), text) == unwanted {
			h.Errorf("got\n%s\nwant %q: %t", &out, text, !unwanted)
		}
	}
}

// wantImages checks whether the guest's image has the backup's data, and returns the dated and restored files beside it.
func (h *rollbackHost) wantImages(restored bool, others int) []string {
	h.Helper()
	want := "Friday"
	if restored {
		want = strings.Repeat("\x02", wire.SumBlock)
	}
	files, _ := filepath.Glob(filepath.Dir(h.image) + "/*-*")
	if got, err := os.ReadFile(h.image); string(got) != want || len(files) != others {
		h.Fatalf("got %.10q (%v) and %q, want %.10q and %d other files", got, err, files, want, others)
	}
	return files
}

func TestRollbackReplacesTheGuestsImage(t *testing.T) {
	h := newRollbackHost(t)
	h.rollBack("--yes", notStarted, "vda  "+h.image+"\n",
		"stay until you delete them:\n  vda  "+strings.TrimSuffix(h.image, ".img")+"-before-", "!has no image file", "!did not exist")
	previous := h.wantImages(true, 1)[0]
	cfg, _ := loadConfig("", "")
	if listed, err := definition.ReplacedImages(definition.KeepDir(cfg.DataDir)); len(listed) != 1 || listed[0].Path != previous {
		t.Errorf("got %v and %v, want %s", listed, err, previous)
	}
	if got := h.options(snapshotUUID); got != nil {
		t.Errorf("got the options %+v, want to leave them to the cluster", got)
	}
}

func TestRollbackToAnotherDirectory(t *testing.T) {
	h := newRollbackHost(t)
	flags := "--yes --disks " + h.dir + "/images"
	h.rollBack(flags, notStarted, "vda  "+h.dir+"/images/web1-", "did not exist", "!until you delete", "!has no image file")
	h.rollBack(flags, notStarted, "!did not exist")
	h.wantImages(false, 0)
	h.rollBack("--help", "restored images, instead of")
}

func TestRollbackOfAGuestWithoutAnImageFile(t *testing.T) {
	h := newRollbackHost(t)
	check.Must(t, os.Remove(h.image))
	h.rollBack("--yes", notStarted, "disk vda could replace, so it gets a new one in "+h.defaultDisks, "vda  "+h.defaultDisks)
}

func TestRollbackOfAGuestOnACopy(t *testing.T) {
	h := newRollbackHost(t)
	own := image.Own{Target: "vda", Path: h.image, Name: h.image, Format: "raw", Aside: h.image + ".hamgr-base", IsAside: true}
	record := durable.Record[image.OwnRecord](filepath.Join(h.diskDir, "own", snapshotUUID))
	check.Must(t, errors.Join(record.Store(image.OwnRecord{Images: []image.Own{own}}), os.Rename(own.Path, own.Aside),
		h.libvirt.Define(t.Context(), web1On(h.diskDir+"/web1."+snapshotUUID+"/7/vda.raw"))))
	h.rollBack("--yes", notStarted, "the overlays of web1 were not merged", "-before-")
	h.wantImages(true, 1)
}

func TestRollbackIsRefusedBeforeItCopies(t *testing.T) {
	for want, prepare := range map[string]func(*rollbackHost) error{
		"pass --disks with a directory for": func(h *rollbackHost) error { // The image cannot be examined.
			return errors.Join(os.Remove(h.image), os.Symlink(h.image, h.image))
		},
		"must stay encrypted": func(h *rollbackHost) error {
			h.status.Protections[0].Encrypted = []string{"vda"}
			dir, err := os.MkdirTemp("/dev/shm", "hamgr-test-")
			h.Cleanup(func() { os.RemoveAll(dir) })
			return errors.Join(err, os.WriteFile(dir+"/plain", nil, 0o600), h.libvirt.Define(h.Context(), web1On(dir+"/plain")))
		},
		"has this name": func(h *rollbackHost) error {
			return errors.Join(h.libvirt.WithDomain(h.Context(), "web1", "undefine", (*libvirt.Domain).Undefine),
				h.libvirt.Define(h.Context(), strings.Replace(web1On(h.image), snapshotUUID[:8], "00000000", 1)))
		},
	} {
		t.Run(want[:4], func(t *testing.T) { // The socket's path must be short.
			h := newRollbackHost(t)
			check.Must(t, prepare(h))
			h.rollBack("--yes", want)
			if _, err := os.Stat(h.defaultDisks); !errors.Is(err, fs.ErrNotExist) {
				t.Errorf("got %v, want no directory for new images", err)
			}
		})
	}
}

func TestRollbackIsUndoneAfterAFailedStart(t *testing.T) {
	h := newRollbackHost(t)
	h.mux.HandleFunc("POST /v1/protections/web1/failover", func(w http.ResponseWriter, _ *http.Request) {
		p := &h.status.Protections[0]
		p.Refused, p.RefusedAt = map[string]string{"h1": "br0 is missing"}, p.RefusedAt.Add(time.Hour)
		w.WriteHeader(http.StatusConflict)
	})
	h.rollBack("--yes", "has its previous definition and disks again", "!were not deleted")
	h.wantImages(false, 0)

	h.mux.HandleFunc("POST /v1/guests/web1/disks", func(w http.ResponseWriter, _ *http.Request) {
		withdrawn, _ := filepath.Glob(filepath.Dir(h.image) + "/*.raw")
		for _, path := range withdrawn {
			os.Remove(path)
		}
		_ = json.NewEncoder(w).Encode(apiv1.GuestDisks{})
	})
	h.rollBack("--yes", "has its previous definition and disks again", "were not deleted")
}

// A move and a merge change the guest's definition. Any other change must make Install refuse the confirmed plan.
func TestRollbackPlansAgainAfterAMoveOrAMerge(t *testing.T) {
	h := newRollbackHost(t)
	var merges int
	var duringMerge func()
	h.mux.HandleFunc("GET /v1/guests/web1/disks", func(w http.ResponseWriter, _ *http.Request) {
		merges++
		duringMerge()
		_ = json.NewEncoder(w).Encode(apiv1.GuestDisks{})
	})
	h.mux.HandleFunc("GET /v1/health", func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(apiv1.Health{Settled: true})
	})
	from := definition.FromBackup{Name: "web1", UUID: snapshotUUID, Targets: []string{"vda"},
		XML: strings.Replace(web1On(h.image), "<disk", "<future/><disk", 1)}
	confirmed, err := definition.PlanRestore(t.Context(), h.libvirt, from)
	check.Must(t, err)

	for _, c := range []struct {
		moveTo            string
		left, interrupted bool
	}{{}, {moveTo: "h1"}, {left: true}, {left: true, interrupted: true}} {
		ctx, cancel := context.WithCancel(t.Context())
		merges, duringMerge = 0, func() {}
		if c.interrupted {
			duringMerge = cancel
		}
		var out strings.Builder
		job := &backupJob{app: &app{&command.App{Out: &out, ErrOut: &out}}, guest: "web1", host: h.libvirt}
		r := rollback{backupJob: job, timeout: time.Minute, from: from, moveTo: c.moveTo,
			places: map[string]image.Place{"vda": {Left: c.left}}}
		plan, err := r.prepare(ctx, confirmed, map[string]string{"vda": h.image})
		if !errors.Is(err, ctx.Err()) || (plan == confirmed) != (c.moveTo == "" && !c.left) || (merges > 0) != c.left ||
			strings.Contains(out.String(), "not merged") {
			t.Errorf("%+v: got %v, the confirmed plan: %t, %d merges and %q", c, err, plan == confirmed, merges, &out)
		}
		cancel()
	}
}

func TestRollbackStopsIfTheGuestHasMovedMeanwhile(t *testing.T) {
	h := newBackupHost(t)
	h.mux.HandleFunc("POST /v1/protections/web1/stop", func(w http.ResponseWriter, _ *http.Request) {
		p := &h.status.Protections[0]
		p.Primary, p.Phase = "h2", core.Off
		_ = json.NewEncoder(w).Encode(p)
	})
	t.Setenv("HAMGR_URL", h.url)
	a := &app{App: &command.App{Out: io.Discard, ErrOut: io.Discard}}
	a.Root(Commands)
	r := rollback{backupJob: &backupJob{app: a, guest: "web1"}, timeout: time.Minute}
	if err := r.stop(t.Context(), nil); err == nil || !strings.Contains(err.Error(), "web1 has moved to h2") {
		t.Errorf("got %v, want a refusal to install the backup on h1", err)
	}
}

func TestRollbackMovesTheGuestOnlyAsPlanned(t *testing.T) {
	h := newRollbackHost(t)
	p := &h.status.Protections[0]
	p.Phase, p.Primary, p.Backup = core.Protected, "h2", "h1"
	plan := core.GuestPlan{Domain: "web1", From: "h2", To: "h1", Backup: "h2", Reboot: "VMDK"}
	var requests []apiv1.FailoverRequest
	for route, answer := range map[string]func(*http.Request) any{
		"POST /v1/plan":                       func(*http.Request) any { return []core.GuestPlan{plan} },
		"GET /v1/health":                      func(*http.Request) any { return apiv1.Health{Settled: true} },
		"GET /v1/protections/web1":            func(*http.Request) any { return apiv1.GuestOf(*p) },
		"GET /v1/protections/web1/definition": func(*http.Request) any { return web1On(h.image) },
	} {
		h.mux.HandleFunc(route, func(w http.ResponseWriter, r *http.Request) { _ = json.NewEncoder(w).Encode(answer(r)) })
	}
	h.mux.HandleFunc("POST /v1/protections/web1/failover", func(w http.ResponseWriter, r *http.Request) {
		var q apiv1.FailoverRequest
		_ = json.NewDecoder(r.Body).Decode(&q)
		requests = append(requests, q)
		w.WriteHeader(http.StatusBadRequest)
	})

	h.rollBack("", "web1 will be rebooted on h1 (VMDK)", "pass --yes")
	h.rollBack("--yes", "web1 will be rebooted on h1 (VMDK)")
	plan.Stays = "h1 is drained"
	h.rollBack("--yes", "web1 cannot move to h1: h1 is drained")
	if len(requests) != 1 || requests[0].Consent == nil || requests[0].Consent.For("web1") != (core.Harm{Sync: true, Reboot: true}) {
		t.Errorf("got the requests %+v, want one that accepts only the reboot", requests)
	}
}
