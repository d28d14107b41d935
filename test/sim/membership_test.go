package sim

import "testing"

// TestLibraryVotingRule shows why hamgr/cluster overrides the voting rule of hashicorp/raft. TestSchedules plays the
// same seeds with the override.
func TestLibraryVotingRule(t *testing.T) {
	w := NewWorld(nil)
	for seed := uint64(membershipEvery - 1); seed < 3000; seed += membershipEvery {
		if v, _ := w.Run(Draw(seed), VotesForKnownVoters); v != nil {
			if v.Check != Leaderless {
				t.Errorf("seed %d: got %v, want a live majority without a leader", seed, v)
			}
			t.Logf("seed %d: %v", seed, v)
			return
		}
	}
	t.Error("got a leader in every schedule, want a live majority without one")
}
