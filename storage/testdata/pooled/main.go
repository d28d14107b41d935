// Command pooled is built against the storage package of a release that has pools. Its arguments are an ending (seal,
// close or crash) and the directory of a copy. It creates the copy, or opens it and prints its first byte, and then
// commits the DISK payload on stdin, which has two writes.
package main

import (
	"fmt"
	"io"
	"log"
	"os"
	"path/filepath"

	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
)

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func open(dir string) *storage.Disks {
	if h := storage.Inspect(dir).Hello; h != nil {
		d, err := storage.Open(dir, storage.OpenOptions{Session: h.Session, Disks: h.Disks})
		must(err)
		data, err := os.ReadFile(d.Path(0))
		must(err)
		fmt.Printf("%c", data[0])
		return d
	}
	disks := []wire.Disk{{Target: "vda", Size: 1 << 20}, {Target: "vdb", Size: 1 << 20}}
	d, err := storage.CreateDisksIn(dir, "a", disks, storage.Pools{"vda": filepath.Join(dir, "../../pool/guest.hamgr")})
	must(err)
	must(d.WriteHello(wire.Hello{Session: "a", Disks: disks}))
	d.Expect(1, 0)
	must(d.Commit(1))
	_, err = d.Flush()
	must(err)
	return d
}

func main() {
	d := open(os.Args[2])
	payload, err := io.ReadAll(os.Stdin)
	must(err)
	must(d.Add(2, payload))
	d.Expect(2, 2)
	must(d.Commit(2))
	switch os.Args[1] {
	case "seal":
		must(d.Seal())
		must(d.Close())
	case "close":
		must(d.Close())
	}
}
