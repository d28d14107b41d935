package wire

import "testing"

func TestOnlySessionsOfAGuestThatIsOffAreSingle(t *testing.T) {
	if (Hello{Boot: true}).IsSingle() || !(Hello{Last: true}).IsSingle() || !(Hello{Off: true}).IsSingle() {
		t.Error("got a wrong result, want true only with Last or Off")
	}
}
