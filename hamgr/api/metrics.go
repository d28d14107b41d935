package api

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/api/addon"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/apiv1/problem"
)

// collector makes the metrics at each scrape: of the guests that run here, and of the
// cluster as this node sees it. Labels are names; none grows with time.
type collector struct {
	s        *Server
	exposure exposure
}

var desc = addon.Desc

var (
	leaderDesc     = desc("leader", "1 if this node is the Raft leader.")
	followsDesc    = desc("leader_known", "1 if this node is the leader or follows one, which means that its view of the cluster is current.")
	neededDesc     = desc("node_needed", "1 if protected guests would not survive a failure of this node, or failover would stop without it. Only managers export it.", "node")
	shortageDesc   = desc("node_failure_unplaced_guests", "Number of guests that could not get a new replica after a failure of this node, for lack of memory. Only managers export it.", "node")
	rehearsalDesc  = desc("protection_rehearsal_failed", "1 if the guest's replica failed its last rehearsal.", "domain")
	rehearsedDesc  = desc("protection_rehearsed_timestamp_seconds", "Unix time of the last successful rehearsal.", "domain")
	backupDesc     = desc("protection_backup_problem", "1 if the guest's last backup failed, or a backup is overdue.", "domain")
	backedUpDesc   = desc("protection_backup_timestamp_seconds", "Unix time of the last successful backup.", "domain")
	nodeDesc       = desc("node_alive", "1 if heartbeats arrive from the node. Hosts that are not managers export it only for managers.", "node")
	witnessDesc    = desc("node_witness", "1 if the node is a witness.", "node")
	suspectedDesc  = desc("node_suspicions_total", "Number of times that the node's heartbeats timed out, as seen from the exporting node.", "node")
	drainedDesc    = desc("node_drained", "1 if the node is drained, and may therefore be down on purpose.", "node")
	reportedDesc   = desc("node_reported", "1 if the node is drained because an external monitor reported it as failing.", "node")
	versionDesc    = desc("node_info", "Always 1. The version label is the node's hamgr version.", "node", "version")
	managersDesc   = desc("managers", "Number of managers. Quorum requires more than half of them.")
	managersUpDesc = desc("managers_alive", "Number of managers that can store their logs and whose heartbeats reach this node, including itself.")
	protectionDesc = desc("protection_info", "Always 1. The labels are the guest's primary host, backup host and phase.", "domain", "primary", "backup", "phase")
	generationDesc = desc("protection_generation", "The guest's generation, which increases whenever its primary or backup host changes.", "domain")
	degradedDesc   = desc("protection_degraded", "1 if the guest's protection is degraded. hamgr status shows the reason.", "domain")
	probeDesc      = desc("protection_probe_failed", "1 if the guest's health probe is failing.", "domain")
	togetherDesc   = desc("protection_together", "1 if the guest shares a host with another member of its anti-affinity group, or would after one failure.", "domain")
	suspendedDesc  = desc("protection_suspended", "1 if the guest is suspended.", "domain")
	copiesDesc     = desc("protection_other_copies", "Number of duplicate instances of the guest on other hosts. They are isolated from the network.", "domain")
	endedDesc      = desc("protection_ended", "1 if the guest runs unprotected because a shutdown ended its protection. Absent otherwise.", "domain", "primary")

	problemDesc = desc("problems", "Number of problems of one kind, as hamgr status lists them. Absent if there are none. Only the leader exports all of them.", "kind", "severity", "domain", "node")

	guestsDesc    = desc("guests", "Number of guests in each condition, as hamgr status shows it.", "condition")
	conditionDesc = desc("node_condition", "Always 1. The label is the node's condition.", "node", "condition")

	partDesc = desc("part_info", "Always 1. The labels describe a disk or guest network of a node. The kind is storage, "+
		"state or network, and the health is healthy, full, slow, stalled, failed or unknown.",
		"node", "kind", "part", "device", "health")

	mismatchDesc   = desc("protection_replica_mismatch", "1 if a verification or a backup found that the replica's disks differed, until a verification finds no difference.", "domain")
	verifiedDesc   = desc("protection_verified_timestamp_seconds", "Unix time at which the last verification of the replica's disks ended.", "domain")
	verifiedOKDesc = desc("protection_verification_clean", "1 if the last verification compared everything and found no difference.", "domain")

	epochsDesc = desc("epochs_total", "Number of committed checkpoints.", "domain")
	bytesDesc  = desc("checkpoint_bytes_total", "Bytes sent to the backup host.", "domain")
	pagesDesc  = desc("checkpoint_pages_total", "Dirty memory pages in checkpoints, including zero pages.", "domain")
	zeroDesc   = desc("checkpoint_zero_pages_total", "Dirty memory pages that contained only zeros.", "domain")
	pauseDesc  = desc("pause_seconds", "Same values as hamgr_checkpoint_pause_median_seconds and hamgr_checkpoint_pause_p99_seconds.", "domain", "quantile")
	commitDesc = desc("commit_seconds", "Same values as hamgr_checkpoint_commit_median_seconds and hamgr_checkpoint_commit_p99_seconds.", "domain", "quantile")
	stoodDesc  = desc("stopped_ratio", "Fraction of time that the guest is paused for checkpoints.", "domain")
	// A quantile is the label of summaries only, which these are not: so each has a name of its own. pause_seconds and commit_seconds are
	// for those who use them.
	pauseHalfDesc  = desc("checkpoint_pause_median_seconds", "Median time that the guest is paused for a checkpoint.", "domain")
	pauseMostDesc  = desc("checkpoint_pause_p99_seconds", "99th percentile of the time that the guest is paused for a checkpoint.", "domain")
	commitHalfDesc = desc("checkpoint_commit_median_seconds", "Median time from saving a checkpoint until the backup host commits it.", "domain")
	commitMostDesc = desc("checkpoint_commit_p99_seconds", "99th percentile of the time from saving a checkpoint until the backup host commits it.", "domain")
	delayHalfDesc  = desc("output_delay_median_seconds", "Median time that outgoing packets are buffered.", "domain")
	delayMostDesc  = desc("output_delay_p99_seconds", "99th percentile of the time that outgoing packets are buffered.", "domain")

	stepDesc = desc("checkpoint_step_seconds", "Histogram of the time that each step of a checkpoint takes. The step is "+
		"batching, stopping (which includes flushing the disks), saving or commit.", "domain", "step")

	heldDesc     = desc("output_held_packets", "Outgoing packets that are waiting for their checkpoint.", "domain")
	releasedDesc = desc("output_released_packets_total", "Outgoing packets released from the buffer.", "domain")
	copiedDesc   = desc("input_copied_packets_total", "Incoming packets copied to the backup host.", "domain")
	keptDesc     = desc("input_kept_packets", "Incoming packets on the backup host that no checkpoint includes yet.", "domain")
	lostDesc     = desc("input_lost_copies_total", "Copies of incoming packets that exceeded their budget, were lost in transit, or did not fit in the backup host's buffer.", "domain")

	droppedDesc = desc("output_dropped_packets_total", "Outgoing packets dropped because the output buffer was full.", "domain")

	replicaDesc  = desc("replica_disk_bytes", "Disk space that the guest's replica uses on this host.", "domain")
	diskFreeDesc = desc("disk_dir_free_bytes", "Free space in disk_dir, which holds the disks of replicas.")
	diskSizeDesc = desc("disk_dir_size_bytes", "Size of the file system that contains disk_dir.")
	poolFreeDesc = desc("pool_free_bytes", "Free space in a storage pool in which this host keeps copies of disks.", "pool")
	poolSizeDesc = desc("pool_size_bytes", "Size of the file system of such a pool.", "pool")

	networkDesc = desc("node_network_up", "1 if the network (management or second) can carry cluster traffic to the node. "+
		"It is exported for reachable nodes, if both ends use second_addr as a fallback.", "node", "network")
	fallbackDesc = desc("node_second_path_active", "1 if cluster traffic to the node uses the second network.", "node")
)

// Describe sends nothing: which domains there are is not known beforehand.
func (c *collector) Describe(chan<- *prometheus.Desc) {}

func (c *collector) Collect(ch chan<- prometheus.Metric) {
	gauge := func(d *prometheus.Desc, v float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
	}
	counter := func(d *prometheus.Desc, v uint64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(v), labels...)
	}
	st := c.s.Cluster.State()
	gauge(leaderDesc, yes(c.s.Cluster.IsLeader()))
	leader, _ := c.s.Cluster.Leader()
	gauge(followsDesc, yes(leader != ""))
	// The alert rules use the leader's view, so only the leader spends requests on completing it.
	status := c.s.collectStatus(c.s.Cluster.IsLeader())
	status.Assess()
	for condition, n := range status.Summary.Counts {
		gauge(guestsDesc, float64(n), string(condition))
	}
	for _, n := range status.Nodes {
		gauge(conditionDesc, 1, n.Name, string(n.Verdict.Condition))
	}
	type subject struct {
		kind        problem.Kind
		guest, host string
	}
	series, count := map[subject]float64{}, map[subject]float64{} // count ignores the host of a guest
	for _, p := range status.Problems {
		series[subject{p.Kind, p.Guest, p.Host}]++
		if p.Guest != "" {
			p.Host = ""
		}
		count[subject{p.Kind, p.Guest, p.Host}]++
	}
	for of, n := range series {
		gauge(problemDesc, n, string(of.kind), of.kind.Severity(), of.guest, of.host)
		if of.kind == problem.Unprotected && st.Index > 0 {
			gauge(endedDesc, 1, of.guest, of.host)
		}
	}
	for node, parts := range status.Parts {
		for _, p := range parts {
			gauge(partDesc, 1, node, string(p.Kind), p.Name, cmp.Or(p.Device, p.Name), string(p.Health))
		}
	}
	unplaced := map[string]int{}
	for _, short := range status.Shortages {
		unplaced[short.Node] = len(short.Guests)
	}
	managersUp := 0
	for _, n := range c.s.managersOf(st).Managers {
		if n.State == alive && st.StoresLog(n.Name) {
			managersUp++
		}
	}
	gauge(managersDesc, float64(len(st.Managers)))
	gauge(managersUpDesc, float64(managersUp))
	var fs unix.Statfs_t
	if c.s.DiskDir != "" && unix.Statfs(c.s.DiskDir, &fs) == nil { // a witness has none
		gauge(diskFreeDesc, float64(fs.Bavail)*float64(fs.Bsize))
		gauge(diskSizeDesc, float64(fs.Blocks)*float64(fs.Bsize))
		for _, pool := range cmp.Or(c.s.Host.Room(), new(apiv1.Room)).Pools {
			if pool.Name != "" {
				gauge(poolFreeDesc, float64(pool.Free), pool.Name)
				gauge(poolSizeDesc, float64(pool.Total), pool.Name)
			}
		}
	}
	for _, n := range c.s.nodeList(st) {
		gauge(drainedDesc, yes(n.Drained || n.Leaving), n.Name)
		gauge(reportedDesc, yes(n.Reported), n.Name)
		gauge(versionDesc, 1, n.Name, n.Version)
		if n.State == apiv1.NodeUnknown {
			continue
		}
		gauge(nodeDesc, yes(n.State == alive), n.Name)
		gauge(witnessDesc, yes(n.Witness), n.Name)
		if _, manager := st.Managers[c.s.Node]; manager {
			gauge(neededDesc, min(1, count[subject{problem.AtRisk, "", n.Name}]+count[subject{problem.LastVote, "", n.Name}]), n.Name)
			gauge(shortageDesc, float64(unplaced[n.Name]), n.Name)
		}
		counter(suspectedDesc, n.Suspicions, n.Name)
	}
	if c.s.PeerNetworks != nil {
		for name, networks := range c.s.PeerNetworks() {
			gauge(networkDesc, yes(networks.First), name, "management")
			gauge(networkDesc, yes(networks.Second), name, "second")
			gauge(fallbackDesc, yes(networks.Detoured), name)
		}
	}
	waits, exposed := c.s.waits(st), c.exposure.count(st, time.Now())
	for _, name := range slices.Sorted(maps.Keys(st.Protections)) { // The registry then has little to sort.
		p, labels := st.Protections[name], prometheus.MakeLabelPairs(generationDesc, []string{name})
		guestGauge := func(d *prometheus.Desc, v float64) { ch <- &guestSeries{desc: d, labels: labels, value: v} }
		problems := func(kind problem.Kind) float64 { return count[subject{kind, name, ""}] }
		gauge(protectionDesc, 1, name, p.Primary, p.Backup, string(shownPhase(p.Phase, waits[name])))
		guestGauge(generationDesc, float64(p.Generation))
		guestGauge(degradedDesc, problems(problem.Degraded))
		if p.Probe.URL != "" {
			guestGauge(probeDesc, problems(problem.ProbeFailed))
		}
		guestGauge(rehearsalDesc, problems(problem.Rehearsal))
		if !p.Rehearsed.IsZero() {
			guestGauge(rehearsedDesc, float64(p.Rehearsed.Unix()))
		}
		guestGauge(backupDesc, problems(problem.Backup))
		if !p.Backups.Succeeded.IsZero() {
			guestGauge(backedUpDesc, float64(p.Backups.Succeeded.Unix()))
		}
		guestGauge(mismatchDesc, problems(problem.Mismatch))
		if !p.Verified.Time.IsZero() {
			guestGauge(verifiedDesc, float64(p.Verified.Time.Unix()))
			guestGauge(verifiedOKDesc, yes(p.Verified.Clean()))
		}
		guestGauge(togetherDesc, problems(problem.Together))
		guestGauge(suspendedDesc, yes(p.Suspended))
		guestGauge(copiesDesc, problems(problem.Duplicate))
		ch <- &guestSeries{desc: exposedDesc, labels: labels, value: exposed[name].total.Seconds(), counter: true}
	}
	for _, x := range c.s.AddOns {
		x.Metrics(st, c.s.Host, gauge, counter)
	}
	for name, x := range c.s.Host.Stats() {
		if x.ReplicaDisk > 0 { // the guest runs elsewhere
			gauge(replicaDesc, float64(x.ReplicaDisk), name)
			continue
		}
		gauge(heldDesc, float64(x.Held), name)
		counter(bytesDesc, x.BytesSent, name)
		counter(droppedDesc, x.Dropped, name)
		if x.Function != nil { // it has no checkpoints
			continue
		}
		counter(epochsDesc, x.Epochs, name)
		counter(pagesDesc, x.Pages, name)
		counter(zeroDesc, x.ZeroPages, name)
		gauge(pauseDesc, x.PauseP50/1000, name, "0.5")
		gauge(pauseDesc, x.PauseP99/1000, name, "0.99")
		gauge(commitDesc, x.CommitP50/1000, name, "0.5")
		gauge(commitDesc, x.CommitP99/1000, name, "0.99")
		gauge(pauseHalfDesc, x.PauseP50/1000, name)
		gauge(pauseMostDesc, x.PauseP99/1000, name)
		gauge(commitHalfDesc, x.CommitP50/1000, name)
		gauge(commitMostDesc, x.CommitP99/1000, name)
		gauge(stoodDesc, x.Stood/100, name)
		if x.OutputP99 > 0 {
			gauge(delayHalfDesc, x.OutputP50/1000, name)
			gauge(delayMostDesc, x.OutputP99/1000, name)
		}
		collectSteps(ch, name, x.Steps)
		counter(releasedDesc, x.Released, name)
		counter(copiedDesc, x.InputCopied, name)
		gauge(keptDesc, float64(x.InputKept), name)
		counter(lostDesc, x.InputDropped+x.InputMissing+x.InputOverBudget, name)
	}
}

// guestSeries is a gauge or counter whose only label is the guest's name. All series of a guest share that label,
// because allocating and reading a copy for each is much of the cost of a large site's metrics.
type guestSeries struct {
	desc    *prometheus.Desc
	labels  []*dto.LabelPair
	value   float64
	counter bool
}

func (g *guestSeries) Desc() *prometheus.Desc { return g.desc }

func (g *guestSeries) Write(out *dto.Metric) error {
	out.Label = g.labels
	if g.counter {
		out.Counter = &dto.Counter{Value: &g.value}
	} else {
		out.Gauge = &dto.Gauge{Value: &g.value}
	}
	return nil
}

func collectSteps(ch chan<- prometheus.Metric, guest string, steps apiv1.CheckpointSteps) {
	for name, s := range map[string]*apiv1.StepStats{
		"batching": steps.Batching, "stopping": steps.Stopping, "saving": steps.Saving, "commit": steps.Commit,
	} {
		if s != nil {
			ch <- prometheus.MustNewConstHistogram(stepDesc, s.Count, s.TotalMS/1000, s.Buckets, guest, name)
		}
	}
}

func yes(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
