// Command release is built against the storage package of each release, to create and classify copies as that release
// does. Its arguments are an action and a directory. The actions that create a copy read one DISK payload from stdin.
package main

import (
	"io"
	"log"
	"os"

	"github.com/hamgr/hamgr/storage/wire"
)

var disks = []wire.Disk{
	{Target: "vda", Size: 1 << 20},
	{Target: "vdb", Size: 1 << 20, Backing: &wire.Image{File: "/shared/vdb.raw", Format: "raw"}},
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	action, dir := os.Args[1], os.Args[2]
	if action == "classify" {
		classify(dir)
		return
	}
	payload, err := io.ReadAll(os.Stdin)
	must(err)
	d, err := create(dir, "a")
	must(err)
	must(d.Add(0, payload))
	if action == "unfinished" {
		return
	}
	d.Expect(1, 0)
	must(d.Commit(1))
	if f, ok := any(d).(interface{ Flush() (bool, error) }); ok {
		_, err := f.Flush()
		must(err)
	}
	switch action {
	case "promoted":
		must(d.Freeze(2))
		must(d.Sync())
	case "spoiled":
		d.Spoil()
	}
	must(d.Close())
}
