// Command surface lists everything that people build on: commands, flags, exit codes, JSON, routes, metrics, keys of
// the configuration, variables of the Ansible collection, alarms, and the exported names of importable packages. It
// reads the sources and asks the commands, and prints one item in a line.
//
// released.txt is that list for the releases so far. The test of this package fails when something in it is gone.
//
// With -reference, the command writes docs/reference from the same sources instead. With -apidiff, it compares the Go
// API with that of the newest release.
//
// Start with list.go, which collects the surface.
//
//	reading sources  load.go, golist.go, lookup.go, json*.go
//	the surface      commands.go, outputs.go, route*.go, configuration.go, ansible*.go, alarms.go, names.go
//	comparisons      gone.go, apidiff*.go
//	docs/reference   reference*.go, openapi*.go, markdown.go
package main

import (
	"cmp"
	"flag"
	"log"

	"github.com/hamgr/hamgr/test/internal/release"
)

func main() {
	reference := flag.Bool("reference", false, "regenerate "+referenceDir)
	compare := flag.Bool("apidiff", false, "compare the Go API with that of a release")
	against := flag.String("against", release.Newest, "the commit for -apidiff")
	flag.Parse()
	log.SetFlags(0)
	dir := cmp.Or(flag.Arg(0), ".")

	var err error
	switch {
	case *compare:
		err = compareAPI(dir, *against)
	case *reference:
		err = generateReference(dir)
	default:
		err = printSurface(dir)
	}
	if err != nil {
		log.Fatal(err)
	}
}
