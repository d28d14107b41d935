package blockjob

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/hamgr/hamgr/hamgr/domain/blockjob/blockjobtest"
	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/qmp/mirror"
	"github.com/hamgr/hamgr/qmp/qmptest"
	"github.com/hamgr/hamgr/storage/nbd"
	"github.com/hamgr/hamgr/test/check"
)

// carry calls CarryMarks for a disk that has a mark, and reports whether that was copied to the node "second".
func (q *fakeQEMU) carry(ctx context.Context, kind Kind, destinations ...string) (carried bool, err error) {
	q.filter.child, q.chain[0].Bitmaps = q.chain[0], []bitmap{{Name: "hamgr-mark"}}
	job := q.job(kind)
	job.Monitor = qmp.New(qmptest.NewMonitor(func(command string, args json.RawMessage, files []*os.File) (any, error) {
		reply, err := q.answer(command, args, files)
		text, _ := json.Marshal(reply) // This package does not ask whether a bitmap records.
		return json.RawMessage(strings.Replace(string(text), `"hamgr-mark"`, `"hamgr-mark","recording":true`, 1)), err
	}))
	err = job.CarryMarks(ctx, destinations...)
	return strings.Contains(q.exported, `"node":"top"}],"node":"second"`), err
}

func TestOnlyAReadyJobCarriesMarksToItsDestination(t *testing.T) {
	chain := []string{"qcow2/file", "qcow2/file", "raw/file"}
	for name, c := range map[string]struct {
		kind           Kind
		images, to     []string
		ended, copying bool
		err            string
	}{
		"a merge":         {kind: Merge, images: chain},
		"no overlay":      {kind: Merge, images: chain[2:], err: "is not an overlay"},
		"a copy":          {images: chain, to: []string{"second", "third"}},
		"a later name":    {images: chain, to: []string{"absent", "second", "third"}},
		"no destination":  {images: chain, to: []string{"absent"}, err: "did not report the destination"},
		"an ended job":    {kind: Merge, images: chain, ended: true, err: "failed or was cancelled"},
		"a job that lags": {kind: Merge, images: chain, copying: true, err: "not ready"},
	} {
		q := newFakeQEMU(c.images...)
		q.running, q.empty = !c.ended, !c.copying
		carried, err := q.carry(t.Context(), c.kind, c.to...)
		if carried != (c.err == "") || (err == nil) != carried || err != nil && !strings.Contains(err.Error(), c.err) {
			t.Errorf("%s: got %v after the actions %s, want the error %q", name, err, q.exported, c.err)
		}
	}
}

func TestNoMarkIsCarriedAfterAnError(t *testing.T) {
	for failAt := 1; ; failAt++ {
		q := newFakeQEMU("qcow2/file", "raw/file")
		q.running, q.empty, q.failAt = true, true, failAt
		carried, err := q.carry(t.Context(), FullCopy, "second")
		if q.commands < failAt {
			check.Must(t, err)
			return
		}
		if carried || err == nil || q.commands > failAt {
			t.Errorf("command %d fails: got %v after %d commands, want its error", failAt, err, q.commands)
		}
	}
}

const guestDevice = "-d /machine/peripheral/disk0/virtio-backend"

// startMarkedCopy has data in the first 16 MiB, and writes to MiB 1 before and to MiB 2 after it has started a copy.
// Unless fault is 0, the destination returns it for data at MiB 60.
func startMarkedCopy(t *testing.T, v blockjobtest.Version, fault syscall.Errno) realQEMU {
	q := startQEMU(t, v)
	q.addDisk(nil, false)
	if fault == 0 {
		q.addFile("copy", realSize)
	} else {
		q.addFile("faulty", realSize)
		rule := object{"event": "write_aio", "iotype": "write", "sector": 60 << 20 / 512, "errno": fault}
		file := object{"driver": "blkdebug", "image": "faulty", "inject-error": []object{rule}}
		q.run("blockdev-add", object{"driver": "raw", "node-name": "copy", "file": file})
	}
	q.io(guestDevice, "write -q -P 1 0 16M")
	check.Must(t, mirror.Mark(t.Context(), q.c, []mirror.Disk{{Node: "top"}}, func() string { return "mark" }))
	q.io(guestDevice, "write -q -P 2 1M 4k")
	check.Must(t, q.job(FullCopy).Start(t.Context(), func() error {
		q.run("blockdev-mirror", object{"job-id": "job", "device": "top", "target": "copy", "sync": "full"})
		return nil
	}))
	q.io(guestDevice, "write -q -P 3 2M 4k")
	q.awaitReady()
	q.cleanUp()
	return q
}

// markedMiB returns the MiB of a node in which the mark has a write.
func (q realQEMU) markedMiB(node string) (list []uint64) {
	disks := []mirror.Disk{{Name: "vda", Node: node}}
	check.Must(q, mirror.ReadChanges(q.Context(), q.c, disks, "mark", func(conns []net.Conn) error {
		client, err := nbd.Open(conns[0], "vda", mirror.Changes)
		if err != nil {
			return err
		}
		return client.Dirty(func(offset, length uint64) error {
			for at := offset; at < offset+length; at += 1 << 20 {
				list = append(list, at>>20)
			}
			return nil
		})
	}))
	return list
}

func TestRealMarksOutlastACopy(t *testing.T) { testMarksOutlastACopy(t, blockjobtest.Newest) }

func testMarksOutlastACopy(t *testing.T, v blockjobtest.Version) {
	q := startMarkedCopy(t, v, 0)
	for _, write := range []string{"write -q -P 4 3M 4k", "write -q -z 4M 64k"} { // Each pause repeats the transfer.
		check.Must(t, q.job(FullCopy).CarryMarks(t.Context(), "copy"))
		q.io(guestDevice, write)
	}
	q.io(guestDevice, "write -q -P 5 40M 512")
	q.end("job-complete")
	q.io(guestDevice, "write -q -P 6 50M 4k")

	if got, want := q.markedMiB("copy"), []uint64{1, 2, 3, 4, 40, 50}; !slices.Equal(got, want) {
		t.Errorf("got writes in MiB %v, want %v", got, want)
	}
}

func TestRealMarksOutlastAnUnfinishedCopy(t *testing.T) {
	for name, fault := range map[string]syscall.Errno{"cancelled": 0, "a full disk": syscall.ENOSPC, "an I/O error": syscall.EIO} {
		t.Run(name, func(t *testing.T) {
			q := startMarkedCopy(t, blockjobtest.Newest, fault)
			job := q.job(FullCopy)
			check.Must(t, job.CarryMarks(t.Context(), "copy"))
			if q.io(guestDevice, "write -q -P 4 60M 4k"); fault == 0 {
				q.end("job-cancel")
			}
			check.Until(t, "the job is gone", func() bool { return errors.Is(job.CarryMarks(t.Context(), "copy"), errJobEnded) })
			if may, _ := job.MayComplete(t.Context()); may {
				t.Error("got a job that may be completed, want none")
			}
			q.run("blockdev-del", object{"node-name": "copy"})
			q.io(guestDevice, "write -q -P 5 3M 4k")

			if got, want := q.markedMiB("top"), []uint64{1, 2, 3, 60}; !slices.Equal(got, want) {
				t.Errorf("got writes in MiB %v, want %v", got, want)
			}
		})
	}
}

func TestRealMarksAreNotCarriedAfterAPivot(t *testing.T) {
	testMarksAreNotCarriedAfterAPivot(t, blockjobtest.Newest)
}

func testMarksAreNotCarriedAfterAPivot(t *testing.T, v blockjobtest.Version) {
	q := startMarkedCopy(t, v, 0)
	job := q.job(FullCopy)
	job.Monitor = qmp.New(qmptest.NewMonitor(func(command string, args json.RawMessage, _ []*os.File) (any, error) {
		if command == "transaction" { // Somebody else is faster, and the source misses the guest's next write.
			q.end("job-complete")
			q.io(guestDevice, "write -q -P 4 3M 4k")
		}
		var arguments object
		var reply json.RawMessage
		_ = json.Unmarshal(args, &arguments) // Some commands have none.
		if arguments == nil {
			arguments = object{}
		}
		err := q.c.Execute(t.Context(), command, arguments, &reply)
		return reply, err
	}))

	refusal := job.CarryMarks(t.Context(), "copy")
	marks, err := mirror.Marks(t.Context(), q.c, []mirror.Disk{{Node: "copy"}})
	if refusal == nil || !strings.Contains(refusal.Error(), "transaction") || len(marks) > 0 || err != nil {
		t.Errorf("got %v, and the marks %q (%v), want a refused transaction and no marks", refusal, marks, err)
	}
}
