package apiv1

// Stats contains a primary's measurements of one guest since its job started. Times are in milliseconds.
type Stats struct {
	Epochs    uint64  `json:"epochs"`
	PauseP50  float64 `json:"pause_ms_p50"`
	PauseP99  float64 `json:"pause_ms_p99"`
	CommitP50 float64 `json:"commit_ms_p50"`
	CommitP99 float64 `json:"commit_ms_p99"`
	DirtyP50  int64   `json:"dirty_pages_p50"`
	// OutputP50 and OutputP99 measure how long the guest's packets are held. They are only set if epochs end on output.
	OutputP50 float64 `json:"output_ms_p50,omitempty"`
	OutputP99 float64 `json:"output_ms_p99,omitempty"`
	Stood     float64 `json:"stood_percent"` // share of time paused for checkpoints
	Lost      float64 `json:"lost_percent"`  // as Stood, without the guest's idle time
	Rate      float64 `json:"bytes_per_s"`   // network traffic of the checkpoints

	Steps CheckpointSteps `json:"steps,omitzero"` // where the latency goes

	// The guest's clock stops while it is paused. ClockKept is set if hamgr corrects the clock through the guest agent.
	// ClockBehind is the current lag, and ClockProblem says why the clock is not corrected.
	ClockKept    bool    `json:"clock_kept"`
	ClockBehind  float64 `json:"clock_behind_ms,omitempty"`
	ClockProblem string  `json:"clock_problem,omitempty"`
	// ClockLoss is the most that an uncorrected clock has recently lost, in seconds per minute.
	ClockLoss float64 `json:"clock_loss_s_per_min,omitempty"`
	// InvariantTSC is set if the guest has a clock that runs during checkpoints, and has not been seen to ignore it.
	InvariantTSC bool `json:"invariant_tsc,omitempty"`
	// TimerLoss is the most by which the guest's timers have recently run slow. The guest agent cannot correct them.
	TimerLoss float64 `json:"timer_loss_percent,omitempty"`
	// TimerAdvice is the remedy for slow timers. It is missing with InvariantTSC.
	TimerAdvice string `json:"timer_advice,omitempty"`

	Pages       uint64 `json:"pages"`
	ZeroPages   uint64 `json:"zero_pages"`
	BytesSent   uint64 `json:"bytes_sent"`
	Session     bool   `json:"session,omitempty"`  // checkpointing is active, starting or ending
	Asleep      bool   `json:"asleep,omitempty"`   // the guest has suspended itself to RAM
	Panicked    bool   `json:"panicked,omitempty"` // on_crash paused the guest after a panic
	SyncPercent int    `json:"sync_percent"`

	// Throttled is set while the guest is regularly kept paused, so that its checkpoints stay within what the link and
	// the backup host's memory allow.
	Throttled bool `json:"throttled,omitempty"`
	// Bottleneck is set while the guest is throttled, or its disk writes keep waiting for the backup host.
	Bottleneck Bottleneck `json:"bottleneck,omitempty"`
	// SyncThrottle is the share of the guest's CPU time that is withheld so that its initial sync can catch up.
	SyncThrottle int `json:"sync_throttle_percent,omitempty"`

	SyncLimit uint64        `json:"sync_limit_bytes_per_s,omitempty"` // sync_mib_per_s of the guest's host
	Seed      *SeedProgress `json:"seed,omitempty"`                   // reported by the backup host while it seeds the disks

	// Resync describes the current session's initial disk sync. It is missing without disks.
	Resync *Resync `json:"resync,omitempty"`

	// ReplicaInUse means that a backup or a rehearsal is reading the replica. Only the backup host reports it.
	ReplicaInUse bool `json:"replica_in_use,omitempty"`

	DiskCopied  uint64 `json:"disk_copied"`            // bytes of the last session's initial disk sync
	ReplicaDisk uint64 `json:"replica_disk,omitempty"` // bytes that the backup host reports as used
	Backend     string `json:"buffer_backend,omitempty"`
	// These count outgoing packets. Held ones are currently blocked, by the buffer or because the host has no lease.
	// With the plug backend, the kernel does not count the bytes of packets that exceeded its limit.
	Held          uint64 `json:"held_packets"`
	HeldBytes     uint64 `json:"held_bytes"`
	Released      uint64 `json:"released_packets"`
	ReleasedBytes uint64 `json:"released_bytes"`
	Dropped       uint64 `json:"dropped_packets"`
	DroppedBytes  uint64 `json:"dropped_bytes"`
	Leased        bool   `json:"leased,omitempty"` // in mode checkpoint: a lease lets output pass

	// These count incoming packets, which are copied to the backup host so that they survive a failover.
	InputCopied   uint64 `json:"input_copied"`            // sent to the backup host
	InputKept     uint64 `json:"input_kept"`              // currently stored there
	InputDropped  uint64 `json:"input_dropped"`           // dropped there for lack of space
	InputMissing  uint64 `json:"input_missing"`           // lost on the way
	InputReplayed uint64 `json:"input_replayed"`          // delivered when the guest was restored on this host
	InputHeard    uint64 `json:"input_heard"`             // of those, received after the old host failed
	InputProblem  string `json:"input_problem,omitempty"` // why copies are currently missing
	// InputOverBudget counts the packets that were not copied, because the guest or its host had used up its budget.
	InputOverBudget uint64 `json:"input_over_budget,omitempty"`
	// InputLapse explains why packets would not be copied between a crash of QEMU, on a host that stays up, and the
	// guest's restore.
	InputLapse string `json:"input_lapse,omitempty"`

	Unreachable string `json:"unreachable,omitempty"`  // why other hosts cannot reach the guest, and the remedy
	BlockedPort string `json:"blocked_port,omitempty"` // a bridge port of the guest or its replica that does not forward yet
	// AwaitsFlush means that a move waits for a flush on the backup host, or that a sync waits for the guest's slow disks.
	AwaitsFlush bool `json:"awaits_flush,omitempty"`

	// EventsOverBudget counts the guest's watchdog alarms and kernel panics that were too frequent to be reported.
	EventsOverBudget uint64 `json:"events_over_budget,omitempty"`

	QEMUVersion  string `json:"qemu_version,omitempty"`  // the version that the guest is running on
	QEMUReplaced bool   `json:"qemu_replaced,omitempty"` // its host's QEMU was updated after that process started

	Function *FunctionStats `json:"function,omitempty"` // set for a network function, which has no checkpoints
}

// CheckpointSteps splits the wait of a guest's output into consecutive steps. A step is missing until it has been
// measured. Restart mode has only the commit.
type CheckpointSteps struct {
	// Batching lasts from an epoch's first packet until QEMU is asked for a checkpoint. It is only measured if the
	// epoch ends on output, whereas the other steps count every checkpoint.
	Batching *StepStats `json:"batching,omitempty"`
	// Stopping lasts until QEMU has stopped the vCPUs and devices, completed their disk requests, and flushed the disks.
	Stopping *StepStats `json:"stopping,omitempty"`
	// Saving lasts until QEMU has delivered the device state and the changed memory.
	Saving *StepStats `json:"saving,omitempty"`
	// Commit lasts until the backup host has acknowledged the checkpoint.
	Commit *StepStats `json:"commit,omitempty"`
}

// StepStats describes the durations of one step of a guest's checkpoints, in milliseconds.
type StepStats struct {
	P50     float64 `json:"ms_p50"`
	P99     float64 `json:"ms_p99"`
	Count   uint64  `json:"count"`
	TotalMS float64 `json:"total_ms"`
	// Buckets counts the durations up to each bound, in seconds. Only the primary has them, for its metrics.
	Buckets map[float64]uint64 `json:"-"`
}
