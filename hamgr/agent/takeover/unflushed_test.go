package takeover

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/volume"
)

var acknowledged = bytes.Repeat([]byte("x"), 4096)

// commitWrite replicates a write to a block that the guest has not used before.
func (s *site) commitWrite() {
	ours, theirs := check.Pipe()
	defer theirs.Close()
	sender, sent := wire.NewSender(ours), make(chan error, 1)
	defer sender.Close()
	go func() { sent <- sender.Disk(s.t.Context(), 2, []wire.DiskWrite{{Length: 4096, Data: acknowledged}}) }()
	frame, err := wire.NewReceiver(theirs).Next()
	check.Must(s.t, err)
	check.Must(s.t, check.Receive(s.t, sent, "the write is sent"))
	check.Must(s.t, s.replica.Add(2, frame.Payload))
	s.replica.Expect(2, 1)
	check.Must(s.t, s.replica.Commit(2))
}

// settleOwner plays both hosts after the power has returned. Neither has a QEMU.
func (s *site) settleOwner() {
	for p := s.guest(); p.Former != "" || p.Phase == core.Recovering; p = s.guest() {
		c := protocol.AfterRestore(p, protocol.Crashed)
		dir, err := s.node.RestoredDisks(p)
		check.Must(s.t, err)
		if _, refused := p.Refused[p.Former]; !refused && !p.Provisional && p.Primary == "h2" && dir != "" {
			c.Backup = "h2"
		}
		s.apply(c)
	}
}

func (s *site) wantAcknowledgedWrite() {
	s.t.Helper()
	image, err := os.ReadFile(s.replica.Path(0))
	check.Must(s.t, err)
	state := storage.Inspect(filepath.Dir(s.replica.Path(0))).State
	if has := bytes.HasPrefix(image, acknowledged); !has || state != storage.Consistent {
		s.t.Errorf("got a copy that is %s and has the write = %t, want a consistent one with it", state, has)
	}
}

// wantChoice checks that the guest does not start, and that the operator is told how to choose.
func (s *site) wantChoice() {
	s.t.Helper()
	err := s.start()
	if err == nil || !strings.Contains(err.Error(), "--keep h1") || !slices.Equal(s.guest().Diverged, []string{"h1"}) {
		s.t.Fatalf("got %v and the diverged copies %v, want a choice between h1 and h2", err, s.guest().Diverged)
	}
	s.wantUndefined()
}

// unflushedSite returns a site whose guest runs on h2 from a replica that is not flushed.
func unflushedSite(t *testing.T) (*site, *volume.Volume) {
	disk := volume.ForTest(t, 64<<20)
	s := newSite(t, disk.Dir())
	s.receiveReplica(nil)
	s.commitWrite()
	s.apply(core.Command{Kind: core.FailOver})
	s.apply(core.Command{Kind: core.RunsUnflushed, Backup: "h1", DisksSince: s.hello.Generation})
	s.apply(core.Command{Kind: core.Restored})
	return s, disk
}

func TestRackPowerCutBootsNoUncleanDisks(t *testing.T) {
	steps := takeoverSteps(false)
	for last := range steps {
		t.Run(steps[last].name, func(t *testing.T) {
			disk := volume.ForTest(t, 64<<20)
			s := newSite(t, disk.Dir())
			s.receiveReplica(nil)
			s.commitWrite()
			for _, step := range steps[:last+1] {
				check.Must(t, step.take(s))
			}

			s.cutPower(disk)
			if s.settleOwner(); s.guest().Primary == "h2" {
				check.Must(t, s.start())
				s.wantAcknowledgedWrite()
			}
		})
	}
}

func TestUncleanBootKeepsTheIntactDisks(t *testing.T) {
	s, disk := unflushedSite(t)
	s.cutPower(disk)
	s.wantChoice()

	s.apply(core.Command{Kind: core.CopyChosen, Backup: "h2"})
	check.Must(t, s.start())
	s.wantDefinition(currentMemory, s.replica.Path(0))
	s.apply(core.Command{Kind: core.Restored})
	s.apply(core.Command{Kind: core.Assign, Backup: "h3"})
	s.apply(core.Command{Kind: core.Synced})

	intact := protocol.Copy{Domain: "g1", UUID: uuid, DirGeneration: 2, DiskCopy: core.DiskCopy{
		Host: "h1", Role: core.RolePrimary, State: core.CopyOutdated, Diverged: s.State().CopyDiverged("g1", uuid, "h1", 2),
	}}
	if stay := protocol.DisksStay(intact, s.State()); stay != protocol.Always || s.guest().HasUnflushedDisks() {
		t.Errorf("got the intact disks kept for %v, and %+v; want them kept for good", stay, s.guest().Unflushed)
	}
}

func TestNextDaemonCompletesTheFlush(t *testing.T) {
	s, disk := unflushedSite(t)
	check.Must(t, s.replica.Close())
	if s.complete(); s.guest().HasUnflushedDisks() {
		t.Error("the cluster was not told of the flush")
	}
	s.cutPower(disk)
	check.Must(t, s.start())
	s.wantAcknowledgedWrite()
}

func TestUnreadableCopyIsNeitherFlushedNorGivenUp(t *testing.T) {
	s, _ := unflushedSite(t)
	check.Must(t, os.WriteFile(filepath.Join(filepath.Dir(s.replica.Path(0)), "replica"), []byte("{"), 0o600))
	if err, p := s.start(), s.guest(); err == nil || !p.HasUnflushedDisks() || len(p.Diverged) > 0 {
		t.Errorf("got %v and %+v, want an error and no change", err, p.Remarks)
	}
}

func TestFailedFlushIsNotReportedAsDone(t *testing.T) {
	s, disk := unflushedSite(t)
	check.Must(t, disk.FailIO())
	if err := s.start(); err == nil || !s.guest().HasUnflushedDisks() {
		t.Errorf("got %v and %+v, want an error and no change", err, s.guest().Unflushed)
	}
}

func TestOperatorChoosesIfTheUnflushedCopyIsGone(t *testing.T) {
	s, disk := unflushedSite(t)
	s.cutPower(disk)
	check.Must(t, os.RemoveAll(filepath.Dir(s.replica.Path(0))))
	s.wantChoice()
	s.apply(core.Command{Kind: core.CopyChosen, Backup: "h2"})
	s.complete()
}

func TestUncleanCopyOfAnEarlierReleaseNeedsAChoice(t *testing.T) {
	for name, described := range map[string]bool{"from the copy": true, "from the events": false} {
		t.Run(name, func(t *testing.T) {
			disk := volume.ForTest(t, 64<<20)
			s := newSite(t, disk.Dir())
			s.receiveReplica(func(h *wire.Hello) { h.Primary = map[bool]string{true: "h1"}[described] })
			s.apply(core.Command{Kind: core.FailOver})
			check.Must(t, storage.Promote(filepath.Dir(s.replica.Path(0))))
			s.apply(core.Command{Kind: core.Restored})
			if s.cutPower(disk); described {
				s.EditState(func(state *core.State) { state.Events = nil })
			}

			if s.start() == nil {
				t.Fatal("the guest was booted from an unclean copy")
			}
			s.wantChoice()
			s.apply(core.Command{Kind: core.CopyChosen, Backup: "h2"})
			check.Must(t, s.start())
		})
	}
}
