package core

// traits describe how the cluster handles one kind of command. To add a kind, add a row to commands and write the
// function that the row names.
type traits struct {
	apply handler
	step  step // used instead of apply for commands that can change a protection's phase

	// urgency sorts the commands that Decide returns, lowest first. It is zero for those that Decide never returns.
	urgency int

	// newOwner means that the command decides which host may run a guest.
	newOwner bool

	// since is the lowest level that understands the command (see Since). Zero means the first release.
	since int
}

// handler applies a command to the state. Its event is recorded only if changed is true.
type handler func(s *State, c Command) (e Event, changed bool, err error)

// commands lists every kind of command.
var commands map[Kind]traits

func init() { // a variable initializer would be an initialization cycle, because some handlers read the table
	commands = map[Kind]traits{
		// Nodes, users and managers.
		RegisterNode:   {apply: register},
		Admit:          {apply: admit},
		RemoveNode:     {apply: removeNode},
		Drain:          {apply: drain},
		Undrain:        {apply: drain},
		HostReported:   {apply: noteReport, since: 2},
		ReportOver:     {apply: noteReport, since: 2},
		PartFaulty:     {apply: notePart, since: 9},
		PartHealthy:    {apply: notePart, since: 9},
		PartRemoved:    {apply: notePart, since: 9},
		WitnessSilent:  {apply: noteWitness, urgency: 16, since: 2},
		WitnessHeard:   {apply: noteWitness, urgency: 17, since: 2},
		ManagerRemoved: {apply: managerEvent, urgency: 18},
		ManagerAdded:   {apply: managerEvent, urgency: 19},
		ManagersAuto:   {apply: noteManagers, urgency: 20, since: 4},
		ManagersByHand: {apply: noteManagers, since: 4},
		AddUser:        {apply: changeUser},
		RemoveUser:     {apply: changeUser},
		AlarmsTold:     {apply: noteAlarms, since: 2},

		DaemonRestarting: {apply: noteRestarting, since: 11},

		// An operator's requests for a guest.
		Protect:      {apply: always(protect)},
		Unprotect:    {apply: always(unprotect)},
		RestoreState: {apply: always(restoreState), newOwner: true},
		WantMode:     {apply: ofGuest(changeMode)},
		SetMode:      {apply: ofGuest(changeMode)},
		Change:       {apply: ofGuest(changeOptions)},

		// Unbuffered traffic.
		BypassRevoked:  {apply: ofGuest(revokeBypass), urgency: 1, since: 11},
		BypassRestored: {apply: ofGuest(restoreBypass), urgency: 11, since: 11},
		BypassClosed:   {apply: ofGuest(bypassClosed), since: 11},

		// Stops and reboots.
		StopRequested:   {apply: ofGuest(requestPower), since: 6},
		RebootRequested: {apply: ofGuest(requestPower), since: 6},
		Rebooted:        {apply: ofGuest(endPower), since: 7},
		PowerAbandoned:  {apply: ofGuest(endPower), since: 7},

		// Entries in the event log, which change nothing.
		GrowRequested: {apply: ofGuest(trouble), since: 6},
		ConsoleOpened: {apply: ofGuest(trouble), since: 6},

		// Changes of a protection's phase.
		Assign: {urgency: 12, step: step{from: []Phase{Solo}, to: Syncing, raises: true, change: assign}},
		Synced: {step: step{from: []Phase{Syncing}, to: Protected, change: synced}},
		GoSolo: {urgency: 3, step: step{from: []Phase{Syncing, Protected}, to: Solo, raises: true, change: goSolo}},
		FailOver: {urgency: 1, newOwner: true, step: step{
			from: []Phase{Protected}, to: Recovering, raises: true, change: failOver,
		}},
		Move: {urgency: 11, step: step{from: []Phase{Protected}, to: Protected, change: move}},
		MoveTo: {urgency: 11, since: 4, step: step{
			from: []Phase{Protected}, to: Solo, raises: true, change: moveTo,
		}},
		MoveCancelled:  {apply: ofGuest(cancelMove), since: 8},
		MoveFailed:     {step: step{from: []Phase{Protected}, to: Protected, change: moveFailed}},
		Degraded:       {step: step{from: []Phase{Protected}, to: Protected, change: degraded}},
		FullyProtected: {step: step{from: []Phase{Protected}, to: Protected, change: fullyProtected}},
		Restored:       {step: step{from: []Phase{Recovering, Lost}, to: Solo, change: restored}},
		GiveBack: {urgency: 2, newOwner: true, step: step{
			from: []Phase{Recovering, Lost}, to: Recovering, raises: true, change: giveBack,
		}},
		MarkLost: {urgency: 4, step: step{
			from: []Phase{Solo, Syncing, Recovering, Protected}, to: Lost, raises: true, change: markLost,
		}},
		Restart: {urgency: 5, newOwner: true, step: step{
			from: []Phase{Lost}, to: Recovering, raises: true, change: restart,
		}},
		BootSpare: {newOwner: true, since: 2, step: step{
			from: []Phase{Lost, Off, Recovering}, to: Recovering, raises: true, change: bootSpare,
		}},
		ShutDown: {since: 4, step: step{
			from: []Phase{Solo, Syncing, Protected, Recovering}, to: Off, raises: true, change: shutDown,
		}},
		Start:   {urgency: 5, since: 4, step: step{from: []Phase{Off}, to: Recovering, raises: true, change: start}},
		Started: {since: 4, step: step{from: []Phase{Off}, to: Solo, change: started}},

		// Seeds.
		Seed:          {urgency: 11, since: 7, step: step{from: []Phase{Protected}, to: Protected, change: startSeed}},
		SeedCancelled: {apply: ofGuest(noteSeed), urgency: 11, since: 7},
		Seeded:        {apply: ofGuest(noteSeed), since: 7},
		SeedFailed:    {apply: ofGuest(noteSeed), since: 7},
		SeedResumed:   {apply: ofGuest(noteSeed), since: 7},

		// Timelines.
		Released:   {apply: released, urgency: 1, since: 5},
		Diverged:   {apply: diverged, since: 5},
		CopyChosen: {apply: ofGuest(copyChosen), urgency: 5, since: 5},
		CopySwitched: {urgency: 5, newOwner: true, since: 5, step: step{
			from: []Phase{Lost, Off}, to: Recovering, raises: true, change: copySwitched,
		}},

		// Reports about a guest.
		FailoverConfirmed: {apply: ofGuest(confirmFailover), since: 10},
		RunsUnflushed:     {apply: ofGuest(runsUnflushed), since: 10},
		Flushed:           {apply: ofGuest(flushed), since: 10},
		SpareGone:         {apply: ofGuest(spareGone), since: 2},
		SpareFound:        {apply: ofGuest(spareFound), since: 3},
		DisksOlder:        {apply: noteDisks, since: 4},
		DisksNewest:       {apply: noteDisks, since: 4},
		Resized:           {apply: ofGuest(resized), since: 4},
		Trouble:           {apply: ofGuest(trouble)},
		Slowed:            {apply: ofGuest(trouble), since: 13},
		ProbeFailed:       {apply: ofGuest(note)},
		ProbePassed:       {apply: ofGuest(note)},
		Reset:             {apply: ofGuest(reset), since: 4},
		Freezing:          {apply: ofGuest(noteFrozen), since: 4},
		Thawed:            {apply: ofGuest(noteFrozen), since: 4},
		Ready:             {apply: ofGuest(noteReady), since: 4},
		RehearsalPassed:   {apply: ofGuest(noteRehearsal), since: 4},
		RehearsalFailed:   {apply: ofGuest(noteRehearsal), since: 4},
		Verified:          {apply: ofGuest(noteVerification), since: 5},
		ReplicaMismatch:   {apply: ofGuest(noteVerification), since: 5},
		BackupSucceeded:   {apply: ofGuest(noteBackup), since: 5},
		BackupFailed:      {apply: ofGuest(noteBackup), since: 5},
		BackupClaimed:     {apply: ofGuest(claimBackup), since: 7},
		Together:          {apply: ofGuest(note), urgency: 14},
		Apart:             {apply: ofGuest(note), urgency: 15},
		Suspended:         {apply: ofGuest(noteSuspended)},
		Resumed:           {apply: ofGuest(noteSuspended)},
		HostBooted:        {apply: ofGuest(noteBooted)},
		CopyFound:         {apply: noteCopy},
		CopyGone:          {apply: noteCopy},
		AutostartNoted:    {apply: ofGuest(noteAutostart)},
		AutostartRestored: {apply: noteEnded},
		RunsAgain:         {apply: noteEnded},
		EndedAgain:        {apply: noteEnded},

		// Scale groups.
		ScaleCreate:    {apply: always(scale), since: 2},
		ScaleOrder:     {apply: always(scale), since: 2},
		ScaleLost:      {apply: always(scale), urgency: 6, since: 2},
		ScaleSplit:     {apply: always(scale), urgency: 7, since: 2},
		ScaleDrained:   {apply: always(scale), urgency: 8, since: 2},
		ScaleGrow:      {apply: always(scale), urgency: 9, since: 2},
		ScaleShrink:    {apply: always(scale), urgency: 10, since: 2},
		ScaleStarted:   {apply: always(scale), since: 2},
		ScaleStopped:   {apply: always(scale), since: 2},
		ScaleMemberIs:  {apply: always(scale), since: 2},
		ScaleAnnounced: {apply: always(scale), since: 2},
		ScaleBusy:      {apply: always(scale), since: 2},
		ScaleRemove:    {apply: always(scale), since: 2},

		Ask: {urgency: 13}, // a query for the leader, which is never proposed
	}
	registerLevels()
}

// registerLevels adds the levels of all kinds to Since.
func registerLevels() {
	for k, t := range commands {
		if t.since > 0 {
			Since["Kind="+string(k)] = t.since
		}
	}
}

// NewOwner reports whether commands of this kind decide which host may run a guest. The leader withholds the old
// owner's lease before it proposes one.
func (k Kind) NewOwner() bool { return commands[k].newOwner }

// always adapts a handler whose command records an event whenever it succeeds.
func always(apply func(*State, Command) (Event, error)) handler {
	return func(s *State, c Command) (Event, bool, error) {
		e, err := apply(s, c)
		return e, err == nil, err
	}
}

// ofGuest adapts a handler that changes one protection, but not its phase. It checks the command's generation, passes a
// copy of the protection to change, and stores the result.
func ofGuest(change func(s *State, p *Protection, c Command) (e Event, changed bool, err error)) handler {
	return func(s *State, c Command) (Event, bool, error) {
		p, err := current(*s, c)
		if err != nil {
			return Event{}, false, err
		}
		e, changed, err := change(s, &p, c)
		if err == nil {
			s.put(p)
		}
		e.Domain, e.Generation = p.Domain, p.Generation
		return e, changed, err
	}
}
