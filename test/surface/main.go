// Command surface lists everything that people build on: commands, flags, exit codes, JSON, routes, metrics, keys of the
// configuration, variables of the Ansible collection, alarms, and the exported names of the packages for others. It reads
// the sources and asks the commands, and prints one item in a line.
//
// released.txt is that list of the last release. The test of this package fails when something in it is gone.
//
// With -reference, the command writes docs/reference from the same sources instead.
package main

import (
	"cmp"
	"flag"
	"fmt"
	"log"
	"maps"
	"slices"
	"strings"

	"github.com/hamgr/hamgr/test/surface/inside"
)

func main() {
	reference := flag.Bool("reference", false, "regenerate "+referenceDir)
	flag.Parse()
	l, err := collect(cmp.Or(flag.Arg(0), "."))
	if err != nil {
		log.Fatal(err)
	}
	if !*reference {
		fmt.Println(strings.Join(l.sorted(), "\n"))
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
