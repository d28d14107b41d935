package core

import "testing"

func TestRecoveryFollowsTheCommands(t *testing.T) {
	failOver, giveBack := Command{Kind: FailOver}, Command{Kind: GiveBack, Stopped: true}
	lose, shutDown := Command{Kind: MarkLost, CannotEmit: true}, Command{Kind: ShutDown}
	bootStale := Command{Kind: BootSpare, Backup: "h2"}
	for name, test := range map[string]struct {
		mode                Mode
		commands            []Command
		want                Recovery
		replica, definition bool
	}{
		"protected":                 {Buffer, nil, RecoveryNone, false, false},
		"lost during a failover":    {ModeRestart, []Command{failOver, lose}, RecoveryNone, false, false},
		"failover":                  {Buffer, []Command{failOver}, RecoveryResume, false, false},
		"give-back":                 {Buffer, []Command{failOver, giveBack}, RecoveryResume, false, false},
		"failover in restart mode":  {ModeRestart, []Command{failOver}, RecoveryBootReplica, true, false},
		"give-back in restart mode": {ModeRestart, []Command{failOver, giveBack}, RecoveryRestart, false, true},
		"restart":                   {Buffer, []Command{lose, {Kind: Restart, Backup: "h1"}}, RecoveryRestart, false, true},
		"start":                     {Buffer, []Command{shutDown, {Kind: Start}}, RecoveryStart, false, true},
		"start on the backup host":  {Buffer, []Command{shutDown, bootStale}, RecoveryBootStaleReplica, true, false},
	} {
		t.Run(name, func(t *testing.T) {
			c := newRescueCluster(t, Order{Mode: test.mode})
			for _, cmd := range test.commands {
				c.commit("g1", cmd)
			}
			got := c.guest().Recovery()
			wantEqual(t, "the recovery", got, test.want)
			wantEqual(t, "it boots a replica", got.BootsReplica(), test.replica)
			wantEqual(t, "it boots its definition", got.BootsDefinition(), test.definition)
		})
	}
}

func TestBootFromAStaleReplicaIsNotMistakenForARestore(t *testing.T) {
	c := newRescueCluster(t, Order{Mode: Buffer})
	c.commit("g1", Command{Kind: ShutDown})
	c.commit("g1", Command{Kind: BootSpare, Backup: "h2"})
	wantEqual(t, "it continues with its memory", newInspector(c.State, c.view).beingRestored(c.guest()), false)
	wantEqual(t, "the explanation", next(c.State, c.view, c.guest()), "h2 is booting it from its disks")
}
