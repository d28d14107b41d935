package primary

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/test/check"
)

// hamgr stop returns when the cluster knows of the shutdown, and the user may then copy the images at once.
func TestImagesAreRecordedBeforeAShutdownIsReported(t *testing.T) {
	h, err := virt.Open(t.Context(), "test:///default")
	check.Must(t, err)
	defer h.Close()
	h.Images.Own = t.TempDir()
	path := t.TempDir() + "/a.raw"
	check.Must(t, os.WriteFile(path, nil, 0o600))
	disk := "<devices><disk type='file'><source file='" + path + "'/><target dev='vda'/></disk></devices></domain>"
	check.Must(t, h.Define(t.Context(), strings.Replace(testDomain, "</domain>", disk, 1)))
	defer func() { check.Must(t, h.WithDomain(t.Context(), "g1", "undefine", (*libvirt.Domain).Undefine)) }()
	_, err = image.CheckNewest(t.Context(), h, "g1", image.LastRun{}, "h1", false)
	check.Must(t, err)
	records, _ := filepath.Glob(h.Images.Own + "/*/*")

	cluster := &fakeCluster{}
	r := newJob(t, cluster, guestIn(core.Buffer, core.Protected)).reporter
	r.node.Libvirt = h
	lastWrite := time.Now()
	for name, send := range map[string]func(core.Command){
		"Propose": func(c core.Command) { check.Must(t, r.Propose(c)) },
		"Report":  func(c core.Command) { r.Report(c, nil); r.senders.Wait() },
	} {
		for kind, want := range map[core.Kind]bool{core.ShutDown: true, core.GoSolo: false} {
			lastWrite = lastWrite.Add(time.Hour).Truncate(time.Second)
			check.Must(t, os.Chtimes(path, time.Time{}, lastWrite))
			var record []byte
			cluster.OnPropose = func(core.Command) { record, _ = os.ReadFile(records[0]) }
			send(core.Command{Kind: kind, Domain: "g1"})
			if strings.Contains(string(record), strconv.FormatInt(lastWrite.UnixNano(), 10)) != want {
				t.Errorf("%s, %s: got the record %s, want the time of the last write in it: %t", name, kind, record, want)
			}
		}
	}
}

func TestOnlyTheStopOfARevertIsReportedAsThat(t *testing.T) {
	h, err := virt.Open(t.Context(), "test:///default")
	check.Must(t, err)
	defer h.Close()
	h.Images.Own = t.TempDir()
	check.Must(t, h.Define(t.Context(), testDomain))
	defer func() { check.Must(t, h.WithDomain(t.Context(), "g1", "undefine", (*libvirt.Domain).Undefine)) }()
	reverts := func(phase core.Phase, level int) bool {
		cluster, p := &fakeCluster{}, guestIn(core.Buffer, phase)
		r := newJob(t, cluster, p).reporter
		r.node.Libvirt = h
		cluster.Current = core.State{Nodes: map[string]core.Node{"h1": {RunID: "r/" + strconv.Itoa(level)}}, Protections: map[string]core.Protection{"g1": p}}
		return r.withShutdownCause(core.Command{Kind: core.ShutDown, Domain: "g1"}).Reverts
	}

	if reverts(core.Solo, core.OwnImagesLevel) {
		t.Error("an ordinary shutdown would raise no alarm")
	}
	check.Must(t, image.BeginRevert(t.Context(), h, image.Revert{Guest: "g1", Snapshot: "s", Start: true}))
	if !reverts(core.Solo, core.OwnImagesLevel) {
		t.Error("the stop of a revert would raise an alarm")
	}
	if reverts(core.Recovering, core.OwnImagesLevel) || reverts(core.Solo, core.OwnImagesLevel-1) {
		t.Error("a failed start would raise no alarm, or an older host would get a field that it does not know")
	}
}
