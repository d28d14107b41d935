package replication

import (
	"net"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/agent/primary/diskmirror"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/sockets"
	"github.com/hamgr/hamgr/internal/wait"
)

// A guest that outruns its replica is slowed down, by pauses (flowcontrol.go) or by making its writes wait (package
// diskmirror). This file tells the user why. Waiting writes are no fault, so they raise no alarm.

const (
	// A bottleneck is judged from the last bottleneckSamples seconds.
	bottleneckSamples = 5

	// slowedFor is how long a guest's writes must wait in a second for it to count. Most seconds must count.
	slowedFor = 200 * time.Millisecond

	// notableLoss is the share of lost packets from which a full link is blamed on them. With a congestion control other
	// than BBR, harmfulLoss is enough to slow a link down.
	notableLoss, harmfulLoss = 0.005, 0.0005

	// fullShare is the share of the time for which a link must be full to be the bottleneck.
	fullShare = 0.4

	// busyCPUs is the share of their time from which a host's CPUs count as saturated.
	busyCPUs = 0.9

	// repeatAfter is how long a bottleneck must have been absent before it is recorded as an event again.
	repeatAfter = 10 * time.Minute
)

// loadSample holds the totals of a session at one time.
type loadSample struct {
	disks     diskmirror.Load
	pageBytes uint64
	linkFull  time.Duration // see linkMeter
	tcp       unix.TCPInfo
	cpu       cpuTimes // zero while the guest is not slowed down
}

// bottleneckOf returns what has slowed a guest down between samples that are a second apart. throttled means that flow
// control keeps pausing it. lossLimit is the share of lost packets from which they are to blame for a full link.
func bottleneckOf(samples []loadSample, throttled bool, lossLimit float64) apiv1.Bottleneck {
	first, last := samples[0], samples[len(samples)-1]
	// Only the seconds in which the guest was slowed down count, so that the end of a load does not change the result.
	var slowed, seconds int
	var full time.Duration
	var cpu cpuTimes
	for i, s := range samples[1:] {
		before := samples[i]
		if s.waited()-before.waited() >= slowedFor {
			slowed++
		} else if !throttled {
			continue
		}
		seconds, full = seconds+1, full+s.linkFull-before.linkFull
		if before.cpu.busy > 0 && s.cpu.busy > 0 {
			cpu = cpuTimes{busy: cpu.busy + s.cpu.busy - before.cpu.busy, idle: cpu.idle + s.cpu.idle - before.cpu.idle}
		}
	}

	forCredit, forCommit := last.disks.ForCredit-first.disks.ForCredit, last.disks.ForCommit-first.disks.ForCommit
	mostlyPages := last.pageBytes-first.pageBytes >= last.disks.Bytes-first.disks.Bytes
	linkIsFull := full.Seconds() > fullShare*float64(seconds)
	switch waits := 2*slowed > bottleneckSamples; {
	case !waits && !throttled:
		return ""
	case waits && forCredit >= forCommit:
		return apiv1.BottleneckBackupDisk
	case linkIsFull && lossOf(first.tcp, last.tcp) > lossLimit:
		return apiv1.BottleneckPacketLoss
	case throttled && mostlyPages:
		return apiv1.BottleneckMemory
	case linkIsFull:
		return apiv1.BottleneckLink
	case cpu.busy > busyCPUs*(cpu.busy+cpu.idle):
		return apiv1.BottleneckCPU
	}
	return apiv1.BottleneckDiskWrites
}

func (s loadSample) waited() time.Duration { return s.disks.ForCredit + s.disks.ForCommit }

// cpuTimes are the totals of all of this host's CPUs, in seconds.
type cpuTimes struct{ busy, idle float64 }

// readCPUTimes returns zero after an error.
func readCPUTimes() cpuTimes {
	proc, err := procfs.NewDefaultFS()
	if err != nil {
		return cpuTimes{}
	}
	stat, _ := proc.Stat() // It is empty after an error.
	t := stat.CPUTotal
	return cpuTimes{busy: t.User + t.Nice + t.System + t.IRQ + t.SoftIRQ + t.Steal, idle: t.Idle + t.Iowait}
}

// bottleneckWatch follows the bottleneck of one session.
type bottleneckWatch struct {
	*link
	cluster  Cluster
	stats    *Stats
	degraded *degradation
	disks    *diskmirror.Mirror

	lossLimit float64 // see bottleneckOf
	samples   []loadSample
	seen      map[apiv1.Bottleneck]time.Time
}

func (b *bottleneckWatch) run() {
	for wait.Tick(b.ctx, time.Second) == nil {
		s := loadSample{
			disks: b.disks.Load(), pageBytes: b.sender.PagesSent(), linkFull: b.meter.timeFull(), tcp: sockets.TCPInfo(b.conn),
		}
		if n := len(b.samples); n > 0 && s.waited() > b.samples[n-1].waited() || b.degraded.throttled.Load() {
			b.meter.wake()
			s.cpu, b.lossLimit = readCPUTimes(), lossLimitOf(b.conn)
		}
		b.meter.noteDelivery(s.tcp)
		b.observe(time.Now(), s)
	}
}

func (b *bottleneckWatch) observe(now time.Time, s loadSample) {
	b.samples = append(b.samples[max(0, len(b.samples)-bottleneckSamples):], s)
	throttled := b.degraded.throttled.Load()
	found := bottleneckOf(b.samples, throttled, b.lossLimit)
	b.stats.Update(func(stats *apiv1.Stats) { stats.Bottleneck = found })
	if !throttled {
		b.degraded.bottleneck.set("")
	} else if b.degraded.bottleneck.get() == "" { // Each new text would be another alarm.
		b.degraded.bottleneck.set("it is being throttled because " + found.Describe(b.policy.Backup))
	}
	if found == "" {
		return
	}

	if last, ok := b.seen[found]; !throttled && (!ok || now.Sub(last) > repeatAfter) {
		cause := "it is being slowed down because " + found.Describe(b.policy.Backup)
		b.log.Info("the guest is being slowed down", "bottleneck", found)
		b.cluster.Report(b.command(core.Slowed, cause), nil)
	}
	b.seen[found] = now
}

// lossLimitOf returns the share of lost packets from which they slow a connection down.
func lossLimitOf(conn net.Conn) float64 {
	if sockets.CongestionControl(conn) == "bbr" {
		return notableLoss
	}
	return harmfulLoss
}
