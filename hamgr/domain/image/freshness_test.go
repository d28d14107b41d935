package image

import (
	"testing"
	"time"
)

func TestCreationTimeOfOnlyARegularFileCounts(t *testing.T) {
	dir := t.TempDir()
	file, longAgo := newFile(t, dir+"/a.raw"), time.Unix(1, 0)
	for _, path := range []string{dir, dir + "/missing"} {
		if createdAfter(path, longAgo) {
			t.Errorf("got a creation time for %s, want none", path)
		}
	}
	if createdAfter(file, time.Now().AddDate(1, 0, 0)) {
		t.Errorf("got a creation time in the future for %s", file)
	}
}
