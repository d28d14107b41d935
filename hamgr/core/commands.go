package core

// traits are what the cluster has to know of a kind of command. A new kind is one row here, and the function that it names.
type traits struct {
	apply handler
	step  step // instead of apply: the command moves a protection to another phase, or to none

	// urgency orders what Decide proposes, the smallest first. 0: Decide does not propose it.
	urgency int

	// newOwner says that the command decides which host may run a guest.
	newOwner bool

	// since is the level from which on hosts understand the command (Since). 0: the first release does.
	since int
}

// handler makes a command part of the state. Without a change there is no event.
type handler func(s *State, c Command) (e Event, changed bool, err error)

// commands are all there are.
var commands map[Kind]traits

func init() { // a table that is initialized with its declaration must not name functions that read it
	commands = map[Kind]traits{
		// Nodes, users and managers.
		RegisterNode:   {apply: register},
		Admit:          {apply: admit},
		RemoveNode:     {apply: removeNode},
		Drain:          {apply: drain},
		Undrain:        {apply: drain},
		HostReported:   {apply: noteReport, since: 2},
		ReportOver:     {apply: noteReport, since: 2},
		WitnessSilent:  {apply: noteWitness, urgency: 16, since: 2},
		WitnessHeard:   {apply: noteWitness, urgency: 17, since: 2},
		ManagerRemoved: {apply: managerEvent, urgency: 18},
		ManagerAdded:   {apply: managerEvent, urgency: 19},
		ManagersAuto:   {apply: noteManagers, urgency: 20, since: 4},
		ManagersByHand: {apply: noteManagers, since: 4},
		AddUser:        {apply: changeUser},
		RemoveUser:     {apply: changeUser},
		AlarmsTold:     {apply: noteAlarms, since: 2},

		// Orders about a guest.
		Protect:      {apply: always(protect)},
		Unprotect:    {apply: always(unprotect)},
		RestoreState: {apply: always(reinstate), newOwner: true},
		WantMode:     {apply: ofGuest(changeMode)},
		SetMode:      {apply: ofGuest(changeMode)},
		Change:       {apply: ofGuest(changeOptions)},

		// The phases of its protection.
		Assign:         {step: step{from: []Phase{Solo}, to: Syncing, raises: true, change: assign}, urgency: 12},
		Synced:         {step: step{from: []Phase{Syncing}, to: Protected, change: synced}},
		GoSolo:         {step: step{from: []Phase{Syncing, Protected}, to: Solo, raises: true, change: goSolo}, urgency: 3},
		FailOver:       {step: step{from: []Phase{Protected}, to: Recovering, raises: true, change: failOver}, urgency: 1, newOwner: true},
		Move:           {step: step{from: []Phase{Protected}, to: Protected, change: move}, urgency: 11},
		MoveTo:         {step: step{from: []Phase{Protected}, to: Solo, raises: true, change: moveTo}, since: 4},
		MoveFailed:     {step: step{from: []Phase{Protected}, to: Protected, change: moveFailed}},
		Degraded:       {step: step{from: []Phase{Protected}, to: Protected, change: degraded}},
		FullyProtected: {step: step{from: []Phase{Protected}, to: Protected, change: fullyProtected}},
		Restored:       {step: step{from: []Phase{Recovering, Lost}, to: Solo, change: restored}},
		GiveBack:       {step: step{from: []Phase{Recovering, Lost}, to: Recovering, raises: true, change: giveBack}, urgency: 2, newOwner: true},
		MarkLost:       {step: step{from: []Phase{Solo, Syncing, Recovering, Protected}, to: Lost, raises: true, change: markLost}, urgency: 4},
		Restart:        {step: step{from: []Phase{Lost}, to: Recovering, raises: true, change: restart}, urgency: 5, newOwner: true},
		BootSpare:      {step: step{from: []Phase{Lost, Off}, to: Recovering, raises: true, change: bootSpare}, newOwner: true, since: 2},
		ShutDown:       {step: step{from: []Phase{Solo, Syncing, Protected, Recovering}, to: Off, raises: true, change: shutDown}, since: 4},
		Start:          {step: step{from: []Phase{Off}, to: Recovering, raises: true, change: start}, urgency: 5, since: 4},
		Started:        {step: step{from: []Phase{Off}, to: Solo, change: started}, since: 4},

		// Timelines.
		Released:     {apply: released, urgency: 1, since: 5},
		Diverged:     {apply: diverged, since: 5},
		CopyChosen:   {apply: ofGuest(copyChosen), urgency: 5, since: 5},
		CopySwitched: {step: step{from: []Phase{Lost, Off}, to: Recovering, raises: true, change: copySwitched}, urgency: 5, newOwner: true, since: 5},

		// What hosts report of it.
		SpareGone:         {apply: ofGuest(spareGone), since: 2},
		SpareFound:        {apply: ofGuest(spareFound), since: 3},
		DisksOlder:        {apply: noteDisks, since: 4},
		DisksNewest:       {apply: noteDisks, since: 4},
		Resized:           {apply: ofGuest(resized), since: 4},
		Trouble:           {apply: ofGuest(trouble)},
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
		Together:          {apply: ofGuest(note), urgency: 14},
		Apart:             {apply: ofGuest(note), urgency: 15},
		Suspended:         {apply: ofGuest(noteSuspended)},
		Resumed:           {apply: ofGuest(noteSuspended)},
		HostBooted:        {apply: ofGuest(noteBooted)},
		CopyFound:         {apply: noteCopy},
		CopyGone:          {apply: noteCopy},
		AutostartNoted:    {apply: silently(noteAutostart)},
		AutostartRestored: {apply: silently(noteAutostart)},
		RunsAgain:         {apply: silently(noteAgain)},
		EndedAgain:        {apply: silently(noteAgain)},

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

		Ask: {urgency: 13}, // a question to the leader, which is never proposed
	}
	enterLevels()
}

// enterLevels adds the levels of all kinds to Since.
func enterLevels() {
	for k, t := range commands {
		if t.since > 0 {
			Since["Kind="+string(k)] = t.since
		}
	}
}

// NewOwner says that commands of this kind decide which host may run a guest. Before one is proposed, the old owner's lease is withheld.
func (k Kind) NewOwner() bool { return commands[k].newOwner }

// always is for commands that change something unless they are refused.
func always(apply func(*State, Command) (Event, error)) handler {
	return func(s *State, c Command) (Event, bool, error) {
		e, err := apply(s, c)
		return e, err == nil, err
	}
}

// ofGuest is for commands that change the protection of one guest without a new phase. p is a copy, and is stored afterwards.
func ofGuest(change func(s *State, p *Protection, c Command) (e Event, changed bool, err error)) handler {
	return func(s *State, c Command) (Event, bool, error) {
		p, err := current(*s, c)
		if err != nil {
			return Event{}, false, err
		}
		e, changed, err := change(s, &p, c)
		s.Protections = with(s.Protections, p.Domain, p) // Apply drops the state after an error
		e.Domain, e.Generation = p.Domain, p.Generation
		return e, changed, err
	}
}

// silently is for commands that leave no event.
func silently(apply func(*State, Command) error) handler {
	return func(s *State, c Command) (Event, bool, error) { return Event{}, false, apply(s, c) }
}
