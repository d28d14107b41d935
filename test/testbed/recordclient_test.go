package testbed

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/guest/ledger/server"
)

// startForRestart starts g1 on h1 with two disks. The guest writes only records to them, because a later write would
// commit the last record as a side effect. If cell is set, its memory is in a NUMA cell.
func startForRestart(t *testing.T, b *Bed, cell bool) *recordClient {
	t.Helper()
	g := b.g1(128)
	g.Cell = cell
	return startToTell(t, b, g)
}

func startToTell(t *testing.T, b *Bed, g image.Guest) *recordClient {
	t.Helper()
	b.endGuest(t)
	g.Disks, g.Pvpanic = []image.Disk{{Format: "qcow2"}, {}}, true
	must(t, b.Start(t.Context(), "h1", g))
	if _, err := b.Disk(t.Context(), "/disk?writes_per_s=0"); err != nil {
		t.Fatal(err)
	}
	return &recordClient{Bed: b}
}

// recordClient has g1 write records one at a time, and counts the acknowledged ones.
type recordClient struct {
	*Bed
	records int
}

func (r *recordClient) ask(t *testing.T, path string) (s server.DiskState) {
	t.Helper()
	r.askAgain(t, path, &s)
	return s
}

// askAgain repeats a request until the guest responds.
func (b *Bed) askAgain(t *testing.T, path string, answer any) {
	t.Helper()
	for end := time.Now().Add(b.patience * 4 * time.Minute); ; time.Sleep(50 * time.Millisecond) {
		ctx, cancel := context.WithTimeout(t.Context(), b.patience*answerTime)
		err := b.ask(ctx, guestAddr, path, answer)
		cancel()
		if err == nil {
			return
		}
		if time.Now().After(end) {
			t.Fatalf("request %s: %v", path, err)
		}
	}
}

// tell returns when the guest has acknowledged one more record.
func (r *recordClient) tell(t *testing.T) {
	t.Helper()
	r.ask(t, fmt.Sprint("/disk/record?n=", r.records+1))
	r.records++
}

// losesHost cuts the power of the guest's host, and checks that the guest boots on its backup host with all records.
func (r *recordClient) losesHost(t *testing.T, p apiv1.ProtectionStatus) {
	t.Helper()
	powerOff(t, r.Bed, p.Primary)
	off := time.Now()
	runsOn(t, r.Bed, p.Backup)
	r.tell(t)
	t.Logf("the guest has written again %.1f s after the power-off", time.Since(off).Seconds())
	r.check(t)
}

func (r *recordClient) check(t *testing.T) {
	t.Helper()
	if s := r.ask(t, "/disk/records"); s.Records < r.records {
		t.Errorf("got %d records on the disks, want the %d acknowledged ones", s.Records, r.records)
	}
	if s := r.ask(t, "/disk/check"); s.Disks == 0 || s.Bad > 0 {
		t.Errorf("got the disk check %+v, want at least one disk and no bad block", s)
	}
}
