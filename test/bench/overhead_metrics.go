package main

import "strings"

// metric is a quantity that a workload yields.
type metric struct {
	name, unit string
	detail     bool // It explains other results, and is left out of the table.
}

var (
	latency      = metric{"latency", "ms", false}
	addedLatency = metric{"added_latency", "ms", false}
	throughput   = metric{"throughput", "/s", false}
	bandwidth    = metric{"bandwidth", "MB/s", false}
	loopSpeed    = metric{"loop", "/s", false}
	trialTime    = metric{"sampled", "s", false}
	audio        = metric{"audio", "%", false}
	latencyP99   = metric{"latency_p99", "ms", false}
	latencyP90   = metric{"latency_p90", "ms", true}
	checkpoints  = metric{"checkpoints", "/s", true}
	pause        = metric{"pause", "ms", true}
	traffic      = metric{"traffic", "MB/s", true}
	primaryCPU   = metric{"primary_cpu", "ms per checkpoint", true}
	backupCPU    = metric{"backup_cpu", "ms per checkpoint", true}
	daemonsCPU   = metric{"daemons_cpu", "ms per checkpoint", true} // of the primary and the backup host
	daemonsLoad  = metric{"daemons_load", "ms/s", true}             // of all three hosts
	waitingCPU   = metric{"waiting_cpu", "% of a core", true}       // of the suspended guests

	batching   = metric{"batching", "ms", true}
	stopping   = metric{"stopping", "ms", true}
	saving     = metric{"saving", "ms", true}
	committing = metric{"commit", "ms", true}

	predictedSaving = metric{"predicted_saving", "ms", true}

	metrics = []metric{
		latency, addedLatency, throughput, bandwidth, loopSpeed, trialTime, audio, latencyP99,
		latencyP90, checkpoints, pause, traffic, primaryCPU, backupCPU, daemonsCPU, daemonsLoad, waitingCPU,
		batching, stopping, saving, committing, predictedSaving,
	}
)

// sample is the result of one workload in one turn.
type sample map[metric]float64

func (s sample) String() string {
	var list []string
	for _, m := range metrics {
		if value, ok := s[m]; ok {
			list = append(list, m.name+"="+number(value))
		}
	}
	return strings.Join(list, " ")
}
