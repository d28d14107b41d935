package jobscan

import (
	"fmt"
	"slices"
	"testing"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/test/check"
)

func TestCoverKeepsTheOptionsOfTheImage(t *testing.T) {
	for name, c := range map[string]struct {
		driver, filename string
		want             string // with a verb for the backing node
	}{
		"plain": {
			`<driver/>`, "/images/a",
			`{"backing":%s,"cache":{"direct":true,"no-flush":false},"detect-zeroes":"off","driver":"qcow2",` +
				`"file":"second-file","node-name":"second","read-only":true}`,
		},
		"cache without a size": {
			`<driver><metadata_cache/></driver>`, "/images/a",
			`{"backing":%s,"cache":{"direct":true,"no-flush":false},"detect-zeroes":"off","driver":"qcow2",` +
				`"file":"second-file","node-name":"second","read-only":true}`,
		},
		"tuned and encrypted": {
			`<driver discard='unmap' discard_no_unref='on'><metadata_cache><max_size unit='bytes'>99</max_size>` +
				`</metadata_cache></driver>`,
			`json:{"encrypt.key-secret": "s", "driver": "qcow2"}`,
			`{"backing":%s,"cache":{"direct":true,"no-flush":false},"cache-size":99,"detect-zeroes":"off",` +
				`"discard":"unmap","discard-no-unref":true,"driver":"qcow2","encrypt":{"format":"luks","key-secret":"s"},` +
				`"file":"second-file","node-name":"second","read-only":true}`,
		},
	} {
		t.Run(name, func(t *testing.T) {
			var disk libvirtxml.DomainDisk
			check.Must(t, disk.Unmarshal("<disk>"+c.driver+"</disk>"))
			q := newFakeQEMU("qcow2/file", "qcow2/file")
			bottom := q.chain[1]
			bottom.Filename, bottom.ReadOnly, bottom.Cache.Direct = c.filename, true, true
			job := q.job(FullCopy)
			job.Driver = disk.Driver

			check.Must(t, job.Start(t.Context(), q.start))
			want := []string{fmt.Sprintf(c.want, `"zero-top"`), fmt.Sprintf(c.want, "null")}
			if !slices.Equal(q.reopened, want) {
				t.Errorf("got the options\n%s\nwant\n%s", q.reopened, want)
			}
		})
	}
}

func TestImageIsNotReopenedIfTheZeroesMayBeMissing(t *testing.T) {
	q := newFakeQEMU("qcow2/file")
	q.failAt = 1
	if err := q.job(FullCopy).cover(t.Context(), q.chain[0]); err == nil {
		t.Errorf("got the steps %q and no error, want an error", q.steps)
	}
}
