package main

import (
	"fmt"
	"strings"
	"time"
)

// row is a combination of versions on which the scenario has passed.
type row struct {
	hosts, qemu, libvirt, ansible string
	modes                         []string
}

func table(rows []row, day time.Time) string {
	var b strings.Builder
	fmt.Fprintf(&b,
		"Tested on %s with `make test-versions`:\n\n| hosts | QEMU | libvirt | ansible-core | modes |\n"+
			"|---|---|---|---|---|\n", day.Format(time.DateOnly))
	for _, r := range rows {
		fmt.Fprintf(&b, "| %s | %s | %s | %s | %s |\n", r.hosts, r.qemu, r.libvirt, r.ansible,
			strings.Join(r.modes, ", "))
	}
	return b.String()
}
