package guestdifferences

// Clock is the code of the difference that hamgr protect accepts only with consent.
const Clock = "clock"

// Table lists all known differences. test/testbed/twins_test.go fails if it observes one that is missing here.
var Table = []Difference{
	{
		Code: Clock, Modes: checkpointed, Guests: "without a running guest agent or an invariant TSC",
		applies: func(g Guest) bool { return lacksAgent(g) && !g.SteadyClock },
		Effect:  "the guest's clock stops during each checkpoint, and can lose several seconds every minute",
		Advice:  "install qemu-guest-agent in the guest, so that hamgr can correct the clock",
	}, {
		Code: "timers", Modes: checkpointed, Guests: "without an invariant TSC",
		applies: func(g Guest) bool { return !g.SteadyClock },
		Effect:  "the guest's timers stop during each checkpoint, so audio, keepalives and leases run slow under steady traffic",
		Advice:  "hamgr tune gives Linux on KVM a clock that keeps running; other guests need restart mode for that",
	}, {
		Code: "display", Modes: checkpointed, Guests: "with a display", applies: has("devices/graphics"), Warning: true,
		Effect: "viewers that connect directly to QEMU, such as Cockpit and virt-manager, lose keystrokes and clicks",
		Advice: "use hamgr console --vnc, SSH or RDP",
	}, {
		Code: "spice", Modes: checkpointed, Guests: "with SPICE", applies: has("devices/graphics[@type='spice']"),
		Warning: true,
		Effect:  "a SPICE viewer that stops responding pauses the guest until hamgr disconnects that viewer",
		Advice:  "use VNC instead of SPICE",
	}, {
		Code: "hooks", Modes: allModes, Guests: "on a host with libvirt hooks", Warning: true,
		applies: func(g Guest) bool { return g.Hooks },
		Effect:  "other hosts run their libvirt hooks for replicas and test starts, and repeat only the operation started at a takeover",
		Advice:  `a hook can recognize these copies by state="waiting" in the XML on its standard input`,
	}, {
		Code: "iotune", Modes: checkpointed, Guests: "with an I/O limit on a disk", Warning: true,
		applies: func(g Guest) bool { return has("devices/disk/iotune")(g) || hasThrottleFilter(g) },
		Effect:  "each checkpoint can let a disk's waiting requests through, so a busy disk exceeds its I/O limit many times over",
		Advice:  "restart mode keeps the limit",
	}, {
		Code: "diskwaits", Modes: checkpointed, Guests: "with throttle filters, or a blkiotune limit", Warning: true,
		applies: func(g Guest) bool { return hasThrottleFilter(g) || hasDeviceLimit(g) },
		Effect: "a checkpoint can pause the guest until its throttled disk requests are complete, and a pause of " +
			"several seconds causes a failover or costs the replica",
		Advice: "limit the disks with <iotune> instead, or use restart mode",
	}, {
		Code: "blkiotune", Modes: allModes, Guests: "with a blkiotune limit", applies: hasDeviceLimit,
		Effect: "the limit names a device of this host, so it covers neither the replica, nor disks that are on " +
			"another device after a move or a failover",
		Advice: "limit the disks with <iotune> instead",
	}, {
		Code: "filters", Modes: allModes, Guests: "with throttle filters", applies: hasThrottleFilter,
		Effect: "syncs and verifications read through the filters, so they share the guest's limit for reads",
		Advice: "limit the disks with <iotune> instead",
	}, {
		Code: "quota", Modes: checkpointed, Guests: "with a CPU quota", applies: hasCPUQuota, Warning: true,
		Effect: "checkpoints wait whenever a CPU quota is used up, which delays the guest's replies, and can cost the replica",
		Advice: "use <shares> instead, or at least no emulator_quota or global_quota, which also count the checkpoints",
	}, {
		Code: "bandwidth", Modes: checkpointed, Guests: "with an inbound bandwidth limit",
		applies: has("devices/interface/bandwidth/inbound[@average]"),
		Effect: "packets that arrive during a checkpoint bypass the bandwidth limit, and those that the limit delays " +
			"also delay the guest's replies",
		Advice: "limit the traffic on the switch, or use restart mode",
	}, {
		Code: "latency", Modes: []string{"buffer", "restart"},
		Effect: "outgoing packets wait for replication, which adds latency and reduces throughput",
	}, {
		Code: "pauses", Modes: checkpointed,
		Effect: "libvirt reports each checkpoint as a pause, so virsh list can show the guest as paused, " +
			"and calls from programs other than virsh can fail or, like a suspend, have no effect",
		Advice: "run such programs with hamgr solo, and use hamgr backup instead of copying a suspended guest's image",
	}, {
		Code: "commands", Modes: allModes,
		Effect: "virsh cannot migrate, save or snapshot the guest, and must not resize its disks or attach devices",
		Advice: "use hamgr move, hamgr snapshot, hamgr grow or hamgr solo",
	}, {
		Code: "list", Modes: allModes,
		Effect: "libvirt on other hosts can list a paused or stopped copy of the guest, whose title starts with [hamgr",
		Advice: "do not start or change those copies",
	}, {
		Code: "move", Modes: allModes,
		Effect: "a move or a failover closes consoles and displays, resets libvirt's counters, and leaves log files behind",
	}, {
		Code: "definition", Modes: allModes,
		Effect: "until its next start, a guest that has moved has hamgr's metadata, memory backing, QEMU arguments and " +
			"log settings in its live XML, and libvirt calls it tainted",
	}, {
		Code: "ksm", Modes: checkpointed, Guests: "with memory that KSM can merge", applies: hasMergeableMemory,
		Effect: "after a move or a failover, KSM no longer merges the guest's memory with that of other guests",
		Advice: "leave capacity for that; it lasts until the guest's next start, and restart mode avoids it",
	}, {
		Code: "allocation", Modes: checkpointed, Guests: "whose memory is allocated on demand", applies: allocatesOnDemand,
		Effect: "the replica takes all of the guest's memory, including pages that are unused or in its balloon, and " +
			"the guest still does after a move or a failover",
		Advice: "size the hosts for the guest's maximum memory",
	}, {
		Code: "swap", Modes: checkpointed, Guests: "with memory that can be swapped", applies: hasSwappableMemory,
		Effect: "after a move or a failover, the host counts the guest's memory as hamgr's, so it is not swapped, and " +
			"the guest's memtune limits do not cover it",
	}, {
		Code: "thp", Modes: checkpointed, Guests: "with private memory in ordinary pages", applies: hasPrivateMemory,
		Effect: "after a move or a failover, transparent huge pages need a host that allows them for " +
			"shared memory",
		Advice: "hamgr check on each host prints the setting if it is missing",
	}, {
		Code: "disks", Modes: allModes, Guests: "with a writable disk", applies: hasWritableDisk,
		Effect: "on other hosts, the disks are raw files in their pools or in disk_dir, with direct " +
			"I/O if their pool supports it and their size is a multiple of 4 KiB, and the original images are set aside",
		Advice: "hamgr disks shows the current files",
	}, {
		Code: "discards", Modes: allModes, Guests: "with discard='unmap'",
		applies: has("devices/disk/driver[@discard='unmap']"),
		Effect:  "before QEMU 11.2, fstrim in the guest frees no space on the host",
		Advice:  "run it with hamgr solo",
	}, {
		Code: "lockups", Modes: checkpointed, Guests: "with KVM", applies: usesKVM,
		Effect: "a Linux guest no longer detects soft lockups, hung tasks and RCU stalls",
		Advice: "add a watchdog device, or use hamgr protect --probe",
	}, {
		Code: "sound", Modes: checkpointed, Guests: "with a sound card", applies: has("devices/sound"),
		Effect: "each checkpoint interrupts sound, and a recording to a file ends with a move or a failover",
	}, {
		Code: "endpoints", Modes: allModes, Guests: "with a fixed port, socket or host device for a display or a console",
		applies: hasFixedEndpoint,
		Effect:  "replicas and test starts open the guest's fixed ports, sockets and serial devices on their own host",
		Advice:  "keep them free on all hosts",
	}, {
		Code: "taps", Modes: allModes, Guests: "with a network interface", applies: has("devices/interface"),
		Effect: "on another host, a tap device gets a generated name, unless you have named it and that name is free there",
	}, {
		Code: "timezone", Modes: allModes, Guests: "with a clock in local time",
		applies: has("clock[@offset='localtime']", "clock[@basis='localtime']"),
		Effect:  "the guest's clock keeps this host's time zone on other hosts",
	}, {
		Code: "autostart", Modes: allModes, Guests: "with autostart", applies: func(g Guest) bool { return g.Autostart },
		Effect: "hamgr starts the guest instead of libvirt, so virsh shows autostart as disabled and cannot turn it off",
	}, {
		Code: "transient", Modes: allModes, Guests: "without a persistent definition",
		applies: func(g Guest) bool { return g.Transient },
		Effect:  "the guest becomes persistent with its first move or failover",
	},
}
