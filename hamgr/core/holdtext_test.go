package core

import "testing"

func TestHarmIsDescribed(t *testing.T) {
	d, p := deciderAfter(t, cannotMigrate, withoutH3)
	for harm, want := range map[Harm]string{
		{Reboot: true}:                "it would be rebooted (a device)",
		{Sync: true}:                  "it would have no replica until the next one is copied",
		{Sync: true, NoReplica: true}: "it would be left without a replica (the cluster has no other host)",
	} {
		wantEqual(t, "the description", d.describeHarm(p, harm), want)
	}
}
