// Command surface lists everything that people build on: commands, flags, exit codes, JSON, routes, metrics, keys of the
// configuration, variables of the Ansible collection, alarms, and the exported names of importable packages. It reads
// the sources and asks the commands, and prints one item in a line.
//
// released.txt is that list for the releases so far. The test of this package fails when something in it is gone.
//
// With -reference, the command writes docs/reference from the same sources instead. With -apidiff, it compares the Go
// API with that of the newest release.
package main

import (
	"cmp"
	"flag"
	"fmt"
	"log"
	"maps"
	"slices"
	"strings"

	"github.com/hamgr/hamgr/test/internal/release"
	"github.com/hamgr/hamgr/test/surface/inside"
)

// header is the first line of released.txt.
const header = "# The interfaces of the releases up to " + release.Newest + "\n"

func main() {
	reference := flag.Bool("reference", false, "regenerate "+referenceDir)
	compare := flag.Bool("apidiff", false, "compare the Go API with that of a release")
	against := flag.String("against", release.Newest, "the commit for -apidiff")
	flag.Parse()
	log.SetFlags(0)
	dir := cmp.Or(flag.Arg(0), ".")
	if *compare {
		if err := compareAPI(dir, *against); err != nil {
			log.Fatal(err)
		}
		return
	}
	l, err := collect(dir)
	if err != nil {
		log.Fatal(err)
	}
	if !*reference {
		fmt.Println(header + strings.Join(l.sorted(), "\n"))
		return
	}
	if err := l.writeReference(); err != nil {
		log.Fatal(err)
	}
}

// list is the surface of a tree, as far as it is known.
type list struct {
	*tree
	lines map[string]bool

	programs map[string]inside.Report // what each program reported about itself, by the name of its binary
	rows     []routeRow               // the rows of the API's route tables
}

func (l *list) add(format string, args ...any) { l.lines[fmt.Sprintf(format, args...)] = true }

// sorted returns the lines in the order of released.txt.
func (l *list) sorted() []string { return slices.Sorted(maps.Keys(l.lines)) }

// collect reads the surface of the hamgr whose go.mod is in dir.
func collect(dir string) (*list, error) {
	t, err := load(dir)
	if err != nil {
		return nil, err
	}
	l := &list{tree: t, lines: map[string]bool{}, programs: map[string]inside.Report{}}
	if err := l.commands(); err != nil {
		return nil, err
	}
	l.routes()
	l.hostRequests()
	l.configuration()
	l.alarms()
	l.names()
	if err := l.ansible(); err != nil {
		return nil, err
	}
	return l, nil
}
