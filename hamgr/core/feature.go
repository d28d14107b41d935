package core

// Feature is a capability that older nodes lack. Its value is the level that introduced it, so a misspelt name does
// not compile, whereas a misspelt key of Since would enable the feature everywhere.
type Feature int

// The features for which code checks. Each comment is the feature's key in Since, with which a test compares it.
const (
	FeatureWitnesses       Feature = 2  // Node.witness
	FeatureMonitorRole     Feature = 2  // Kind=host-reported
	FeatureAutoManagers    Feature = 4  // Kind=managers-auto
	FeatureMoveTarget      Feature = 4  // Request.to
	FeatureDiskHistory     Feature = 4  // Protection.disks_since
	FeatureNodeProblems    Feature = 4  // Node.problem
	FeatureHomeHosts       Feature = 4  // Command.home
	FeatureUncleanReplicas Feature = 5  // Spare.unclean
	FeatureReusedDisks     Feature = 5  // Command.keeps_disks
	FeatureRevocation      Feature = 5  // Command.revokes
	FeatureKeptEvents      Feature = 5  // Command.keep
	FeatureHugePages       Feature = 5  // Protection.huge_pages
	FeatureNextDefinition  Feature = 6  // Request.next_xml
	FeatureCPUTuning       Feature = 6  // Request.cpu
	FeatureInheritedDisks  Feature = 6  // Command.inventory
	FeatureSeeds           Feature = 7  // Protection.seed
	FeatureOrderlySolo     Feature = 7  // Command.orderly
	FeaturePools           Feature = 8  // Protection.pools
	FeatureSingleDiskMoves Feature = 8  // Request.only_disk
	FeatureConsent         Feature = 9  // Request.consent
	FeatureCompletionTime  Feature = 9  // Spare.complete_at
	FeatureHarmReports     Feature = 10 // Part.harmed
	FeatureRescues         Feature = 10 // Command.rescue
	FeatureTriggers        Feature = 10 // Command.trigger
	FeatureRepeatedReports Feature = 11 // Command.once
	FeatureLastingEvidence Feature = 11 // Part.suspects
	FeatureUnbuffered      Feature = 11 // Protection.unbuffered
	FeaturePausedMoves     Feature = 12 // Command.paused
	FeatureKeptCopies      Feature = 12 // Command.keeps_copy
	FeatureEarlierEvents   Feature = 12 // Command.keep_earlier
)

// Supports reports whether the node's daemon has a feature.
func (n Node) Supports(f Feature) bool { return n.Level() >= int(f) }

// Supports reports whether all nodes have a feature.
func (s State) Supports(f Feature) bool { return s.Level() >= int(f) }
