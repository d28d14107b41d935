package nameuuid

import "testing"

// The values are those of NewSHA1 in github.com/google/uuid 1.6.0, which the releases up to level 14 use.
func TestResultsNeverChange(t *testing.T) {
	for name, want := range map[string]string{
		"":                                     "0a68eb57-c88a-5f34-9e9d-27f85e68af4f",
		"a":                                    "d720e32d-4765-5177-b65b-42dd7f6e6445",
		"web1":                                 "f8d7a32a-beb9-54df-9610-1447c535fccd",
		"6f1c2a9e-8d4b-4c57-9a31-0b7e5d2c4f12": "f1446dc8-133f-5b80-9392-183b5711fc0f",
		"hamgr-disks-6f1c2a9e-8d4b-4c57-9a31-0b7e5d2c4f12": "149432f4-1980-58eb-8133-90ea6d3cb49a",
	} {
		if got := New(OID, name); got != want {
			t.Errorf("%q: got %s, want %s", name, got, want)
		}
	}
}
