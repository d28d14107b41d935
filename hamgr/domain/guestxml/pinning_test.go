package guestxml

import (
	"slices"
	"testing"
)

func TestParseSet(t *testing.T) {
	for text, want := range map[string][]uint{
		"": nil, "5,0-3,^2": {0, 1, 3, 5}, "0-1\n": {0, 1}, "3-1,x,-1,7": {7}, "0-99999999999": nil,
	} {
		if got := ParseSet(text); !slices.Equal(got, want) {
			t.Errorf("%q: got %v, want %v", text, got, want)
		}
	}
}

func FuzzParseSet(f *testing.F) {
	f.Add("0-3,^2,5")
	f.Fuzz(func(t *testing.T, text string) {
		if got := ParseSet(text); !slices.IsSorted(got) || len(got) > maxSetMember+1 {
			t.Errorf("got %v, want a sorted set within the limit", got)
		}
	})
}
