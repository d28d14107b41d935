package api

import (
	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/internal/addon"
)

// collector makes the metrics at each scrape: of the guests that run here, and of the
// cluster as this node sees it. Labels are names; none grows with time.
type collector struct{ s *Server }

var desc = addon.Desc

var (
	leaderDesc     = desc("leader", "1 if this node leads the managers.")
	followsDesc    = desc("leader_known", "1 if this node leads the managers or follows the one that does: what it tells of the cluster is not of the past.")
	neededDesc     = desc("node_needed", "1 if protected guests would not survive the failure of the node now, or there would be no failover without it. Only managers know it.", "node")
	shortageDesc   = desc("node_failure_unplaced_guests", "Guests for whose new replicas no host would have memory after the failure of the node. Only managers know it.", "node")
	rehearsalDesc  = desc("protection_rehearsal_failed", "1 if its replica failed its last rehearsal.", "domain")
	rehearsedDesc  = desc("protection_rehearsed_timestamp_seconds", "When its replica last passed a rehearsal.", "domain")
	nodeDesc       = desc("node_alive", "1 if heartbeats come from the node. Hosts that are not managers know it of the managers only.", "node")
	witnessDesc    = desc("node_witness", "1 if the node is a witness, which has no guests.", "node")
	suspectedDesc  = desc("node_suspicions_total", "How often this node has begun to suspect the node.", "node")
	drainedDesc    = desc("node_drained", "1 if the node is to be empty: it may be away on purpose.", "node")
	reportedDesc   = desc("node_reported", "1 if the node is drained because a monitor says that it fails.", "node")
	versionDesc    = desc("node_info", "1; the version of the node's hamgr is a label.", "node", "version")
	managersDesc   = desc("managers", "Managers that there are. More than half of them must be alive.")
	managersUpDesc = desc("managers_alive", "Managers whose heartbeats reach this node, itself included.")
	protectionDesc = desc("protection_info", "1; the protection's place and phase are the labels.", "domain", "primary", "backup", "phase")
	generationDesc = desc("protection_generation", "Raised by every change of who may run or emit.", "domain")
	degradedDesc   = desc("protection_degraded", "1 if it is less than was ordered; hamgr status says why.", "domain")
	probeDesc      = desc("protection_probe_failed", "1 if the guest's service does not answer its probe.", "domain")
	togetherDesc   = desc("protection_together", "1 if it is, or would be after one failure, on one host with another of its anti-affinity group.", "domain")
	suspendedDesc  = desc("protection_suspended", "1 if its user has suspended the guest.", "domain")
	copiesDesc     = desc("protection_other_copies", "Copies of the guest that run on other hosts, cut off from the network.", "domain")
	endedDesc      = desc("protection_ended", "1; the guest runs without protection since it was shut down and started again.", "domain", "primary")

	epochsDesc = desc("epochs_total", "Committed checkpoints.", "domain")
	bytesDesc  = desc("checkpoint_bytes_total", "Sent to the backup.", "domain")
	pagesDesc  = desc("checkpoint_pages_total", "Dirty pages, zero pages included.", "domain")
	zeroDesc   = desc("checkpoint_zero_pages_total", "Dirty pages that were all zero.", "domain")
	pauseDesc  = desc("pause_seconds", "As checkpoint_pause_median_seconds and checkpoint_pause_p99_seconds.", "domain", "quantile")
	commitDesc = desc("commit_seconds", "As checkpoint_commit_median_seconds and checkpoint_commit_p99_seconds.", "domain", "quantile")
	stoodDesc  = desc("stopped_ratio", "The part of its time for which the guest is paused for checkpoints.", "domain")
	// A quantile is the label of summaries only, which these are not: so each has a name of its own. pause_seconds and commit_seconds are
	// for those who use them.
	pauseHalfDesc  = desc("checkpoint_pause_median_seconds", "How long the guest stops for a checkpoint: half of them take less.", "domain")
	pauseMostDesc  = desc("checkpoint_pause_p99_seconds", "How long the guest stops for a checkpoint: 99 % of them take less.", "domain")
	commitHalfDesc = desc("checkpoint_commit_median_seconds", "From the guest's stop to the backup's commit: half of them take less.", "domain")
	commitMostDesc = desc("checkpoint_commit_p99_seconds", "From the guest's stop to the backup's commit: 99 % of them take less.", "domain")
	delayHalfDesc  = desc("output_delay_median_seconds", "From when the guest has sent something until it has left the host: half of it takes less.", "domain")
	delayMostDesc  = desc("output_delay_p99_seconds", "From when the guest has sent something until it has left the host: 99 % of it takes less.", "domain")

	heldDesc     = desc("output_held_packets", "Packets that wait for their checkpoint.", "domain")
	releasedDesc = desc("output_released_packets_total", "Packets let out.", "domain")
	copiedDesc   = desc("input_copied_packets_total", "Packets to the guest copied to its backup.", "domain")
	keptDesc     = desc("input_kept_packets", "Copies at the backup that no checkpoint contains yet.", "domain")
	lostDesc     = desc("input_lost_copies_total", "Copies that did not arrive, or that the backup had no room for.", "domain")

	droppedDesc = desc("output_dropped_packets_total", "Packets that did not fit the output buffer.", "domain")

	replicaDesc  = desc("replica_disk_bytes", "What the disks of the replica take on this host.", "domain")
	diskFreeDesc = desc("disk_dir_free_bytes", "What is free in disk_dir, where the disks of replicas are.")
	diskSizeDesc = desc("disk_dir_size_bytes", "The size of the file system that disk_dir is on.")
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
	needed := map[string]bool{}
	for _, l := range c.s.limits(st) {
		for _, name := range l.Nodes {
			needed[name] = true
		}
	}
	unplaced := map[string]int{}
	for _, short := range c.s.shortages(st) {
		unplaced[short.Node] = len(short.Guests)
	}
	managersUp := 0
	for _, n := range c.s.managersOf(st).Managers {
		if n.State == alive {
			managersUp++
		}
	}
	gauge(managersDesc, float64(len(st.Managers)))
	gauge(managersUpDesc, float64(managersUp))
	var fs unix.Statfs_t
	if c.s.DiskDir != "" && unix.Statfs(c.s.DiskDir, &fs) == nil { // a witness has none
		gauge(diskFreeDesc, float64(fs.Bavail)*float64(fs.Bsize))
		gauge(diskSizeDesc, float64(fs.Blocks)*float64(fs.Bsize))
	}
	for _, n := range c.s.nodeList(st) {
		gauge(drainedDesc, yes(n.Drained || n.Leaving), n.Name)
		gauge(reportedDesc, yes(n.Reported), n.Name)
		gauge(versionDesc, 1, n.Name, n.Version)
		if n.State == unknown {
			continue
		}
		gauge(nodeDesc, yes(n.State == alive), n.Name)
		gauge(witnessDesc, yes(n.Witness), n.Name)
		if _, manager := st.Managers[c.s.Node]; manager {
			gauge(neededDesc, yes(needed[n.Name]), n.Name)
			gauge(shortageDesc, float64(unplaced[n.Name]), n.Name)
		}
		counter(suspectedDesc, n.Suspicions, n.Name)
	}
	for name, p := range st.Protections {
		gauge(protectionDesc, 1, name, p.Primary, p.Backup, string(p.Phase))
		gauge(generationDesc, float64(p.Generation), name)
		gauge(degradedDesc, yes(p.Degraded != ""), name)
		if p.Probe.URL != "" {
			gauge(probeDesc, yes(p.ProbeFailed != ""), name)
		}
		gauge(rehearsalDesc, yes(p.RehearsalFailed != ""), name)
		if !p.Rehearsed.IsZero() {
			gauge(rehearsedDesc, float64(p.Rehearsed.Unix()), name)
		}
		gauge(togetherDesc, yes(p.Together != ""), name)
		gauge(suspendedDesc, yes(p.Suspended), name)
		gauge(copiesDesc, float64(len(p.Copies)), name)
	}
	for _, u := range unprotected(st) {
		gauge(endedDesc, 1, u.Domain, u.Node)
	}
	for _, x := range c.s.AddOns {
		x.Metrics(st, c.s.Agent, gauge, counter)
	}
	for name, x := range c.s.Agent.Stats() {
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
		counter(releasedDesc, x.Released, name)
		counter(copiedDesc, x.InputCopied, name)
		gauge(keptDesc, float64(x.InputKept), name)
		counter(lostDesc, x.InputDropped+x.InputMissing, name)
	}
}

func yes(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
