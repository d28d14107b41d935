package main

import (
	"flag"
	"slices"
	"strings"
)

var (
	overheadRows = flag.String("rows",
		"four_disks,daemons_idle,daemons_loaded,idle,nginx_8,download,upload,pgbench,pgbench_flush,"+
			"voice,voice_unbuffered,announcement,announcement_unbuffered,queries,queries_pair",
		"section overhead: rows, separated by commas, or empty for all: "+strings.Join(rowNames(allWorkloads()), ", "))
	overheadVariants = flag.String("variants", "unprotected,untuned,current,lean,release,restart",
		"section overhead: variants, separated by commas: "+strings.Join(variantNames(), ", "))
)

// selection is the part of the section overhead that a run measures. A nil list selects everything.
type selection struct{ rows, variants []string }

func parseSelection(rows, variants string) (s selection, err error) {
	if s.rows, err = parseNames("row", rows, rowNames(allWorkloads())); err != nil {
		return s, err
	}
	if slices.Contains(s.rows, trialWorkload.name) { // It is compared with the steady state.
		s.rows = append(s.rows, steadyWorkload.name)
	}
	s.variants, err = parseNames("variant", variants, variantNames())
	return s, err
}

func rowNames(workloads []workload) (names []string) {
	for _, w := range workloads {
		names = append(names, w.name)
	}
	return names
}

func variantNames() (names []string) {
	for _, v := range variants {
		if v.name == v.column() {
			names = append(names, v.name)
		}
	}
	return names
}

func (s selection) hasRow(name string) bool { return s.rows == nil || slices.Contains(s.rows, name) }

func (s selection) hasVariant(name string) bool {
	return s.variants == nil || slices.Contains(s.variants, name)
}

// filter returns the workloads that are measured for a variant.
func (s selection) filter(v variant, workloads []workload) []workload {
	return slices.DeleteFunc(slices.Clone(workloads), func(w workload) bool {
		return !s.hasRow(w.name) || !s.hasVariant(v.column()) || !w.includes(v)
	})
}
