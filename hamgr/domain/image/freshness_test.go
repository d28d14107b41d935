package image

import (
	"os"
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

func TestFreshnessNeedsEvidence(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	old, later := newFile(t, dir+"/pool/old"), newFile(t, dir+"/pool/later")
	must(t, os.Chtimes(old, time.Time{}, time.Unix(1, 0)))
	must(t, os.Symlink(old, dir+"/link"))
	usersOwn := newFile(t, dir+"/deleted.raw")
	beforeNetworkDisks := afterRun(t, "/own", usersOwn).record
	beforeNetworkDisks.AllKinds = false
	must(t, os.Remove(usersOwn))

	for name, c := range map[string]struct {
		record        diskRecord
		newest, other string
		want          freshness
	}{
		"another image was rolled back to": {record: diskRecord{Older: []string{"/a"}}, newest: old, other: later, want: writtenLater},
		"a link to the identified image":   {record: afterRun(t, "/own", old).record, newest: old, other: dir + "/link", want: upToDate},
		"the user's file was deleted":      {record: beforeNetworkDisks, newest: usersOwn, other: cephA, want: outdated},

		// POOL/VOLUME is not a path in the working directory.
		"the newest image is a volume": {newest: "pool/old", other: later, want: outdated},
		"the other image is a volume":  {newest: old, other: "pool/later", want: outdated},
	} {
		t.Run(name, func(t *testing.T) {
			got := comparison{record: c.record, diskDir: "/own"}.freshness(c.newest, c.other, time.Time{})
			if got != c.want {
				t.Errorf("got %d, want %d", got, c.want)
			}
		})
	}
}
