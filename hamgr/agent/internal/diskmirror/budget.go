package diskmirror

import (
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/syncbudget"
	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/qmp/mirror"
)

// budgetShare describes the bandwidth budget that the initial syncs of a host share.
type budgetShare struct {
	total *syncbudget.Budget // may be nil
	most  uint64             // the configured limit in bytes per second, or 0
	syncs chan struct{}      // has one entry for each sync in progress
}

// mirrorSpeedInterval is how often the speed of the mirror jobs is adjusted.
const mirrorSpeedInterval = 250 * time.Millisecond

// mirrorPacer keeps QEMU's mirror jobs within the budget while they copy whole disks. Making their writes wait would
// also delay the guest's own writes, which use the same socket. So the pacer sets the jobs' speed to an equal share of
// the budget, and charges their traffic afterwards. The zero value is ready to use.
type mirrorPacer struct {
	updated time.Time
	sent    uint64 // bytes that the session had sent by then
	unused  uint64 // bytes of the share that QEMU has not sent yet
}

// copied returns how many of the sent bytes belong to the copy. Traffic beyond its share consists of the guest's own
// writes. QEMU sends in bursts, so an unused share is carried over, up to the size of a burst.
func (p *mirrorPacer) copied(sent, share, burst uint64) uint64 {
	n := min(sent, p.unused+share)
	p.unused = min(p.unused+share-n, burst)
	return n
}

// update must be called repeatedly during the copy.
func (p *mirrorPacer) update(m *Mirror, c *qmp.Client) error {
	elapsed := time.Since(p.updated)
	if elapsed < mirrorSpeedInterval || m.budget.total == nil {
		return nil
	}
	share := m.budget.total.Rate() / uint64(max(len(m.budget.syncs), 1))
	sent := m.session.Sender.Sent()
	if !p.updated.IsZero() {
		burst := uint64(len(m.conns)) * mirror.CopyBuffer
		m.budget.total.Charge(int(p.copied(sent-p.sent, uint64(float64(share)*elapsed.Seconds()), burst)))
	}
	p.updated, p.sent = time.Now(), sent
	return mirror.SetSpeed(m.ctx, c, share)
}
