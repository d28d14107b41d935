// Command release is built against the storage package of each release, to create and classify copies as that release
// does. Its arguments are an action and a directory. The actions that create a copy read one DISK payload from stdin.
package main

import (
	"fmt"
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

// classify prints what the release's agent would conclude. It deletes an unfinished replica immediately.
func classify(dir string) {
	switch {
	case !isReplica(dir):
		fmt.Print("primary")
	case !isWhole(dir):
		fmt.Print("unfinished")
	default:
		d := resume(dir, dir+"0", "b", []wire.Moment{{Session: "a", Epoch: 1}})
		if d == nil {
			fmt.Print("kept")
			return
		}
		must(d.Close())
		fmt.Print("resumed")
	}
}
