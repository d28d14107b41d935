package large

import "testing"

func TestLargestIn(t *testing.T) {
	for available, want := range map[int]int{1 << 10: 0, 8 << 10: 1280, 23 << 10: 5888, 128 << 10: 37888} {
		if got := largestIn(available); got != want {
			t.Errorf("got %d MiB with %d MiB available, want %d", got, available, want)
		}
	}
}

func TestFit(t *testing.T) {
	if s, err := Fit(6144); err != nil || s.UsedMiB < 6144*9/10 || s.UsedMiB >= 6144 {
		t.Errorf("got %v and error %v, want at least 90%% of the memory in use", s, err)
	}
	if s, err := Fit(128); err == nil {
		t.Errorf("got %v for 128 MiB, want an error", s)
	}
}
