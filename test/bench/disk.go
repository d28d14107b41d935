package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"
)

// diskSpeed measures a guest's disks and their copies at native speed, beside QEMU's own mechanisms and the release.
var diskSpeed = section{name: "disk", limit: 3 * time.Hour, run: measureDisk}

// diskParts has the order of the run.
var diskParts = slices.Concat(
	[]diskPart{fastLoads, slowLoads, backlog, fastCopies, slowCopies, memoryCopies}, poorLinks,
	[]diskPart{fastDRBD, slowDRBD},
)

var (
	diskPartsFlag = flag.String("disk-parts", "",
		"section disk: parts, separated by commas (default: all except those with DRBD): "+
			strings.Join(diskPartNames(), ", "))
	diskRowsFlag = flag.String("disk-rows", "",
		"section disk: loads and copies, separated by commas (default: all): "+strings.Join(diskRowNames(), ", "))
	diskVariantsFlag = flag.String("disk-variants", "",
		"section disk: variants, separated by commas (default: all); release adds the release in each selected mode: "+
			strings.Join(diskVariantNames, ", "))
	diskRounds = flag.Int("disk-rounds", 0,
		"section disk: the least number of rounds (default: 1 to 3, depending on the part); 6 gives all intervals")
	diskLoadTime = flag.Duration("disk-load-time", 750*time.Millisecond, "section disk: the duration of most loads")
	backlogTime  = flag.Duration("disk-backlog-time", 10*time.Second,
		"section disk: how long the heavy guest writes before the power fails")
)

// diskVariant is one way to replicate or copy a guest, if any.
type diskVariant struct {
	name    string
	mode    protectionMode // empty unless hamgr protects the guest
	release bool           // the guest runs in the release's lab
}

var (
	diskUnprotected = diskVariant{name: "unprotected"}
	diskMirror      = diskVariant{name: "mirror"}
	diskMigrate     = diskVariant{name: "migrate"}
	diskDRBD        = diskVariant{name: "drbd"}
	diskRestart     = diskVariant{name: "restart", mode: restart}
	diskBuffer      = diskVariant{name: "buffer", mode: buffer}

	diskVariantNames = []string{
		diskUnprotected.name, diskMirror.name, diskMigrate.name, diskDRBD.name, diskRestart.name, diskBuffer.name,
		released.name,
	}
)

// inRelease returns the release's counterpart of a variant.
func (v diskVariant) inRelease() diskVariant {
	v.name, v.release = released.name+"-"+v.name, true
	return v
}

// diskPart is a group of rows that share their labs.
type diskPart struct {
	name, how string
	rounds    int
	rows      []diskRow
	storage   diskStorage
	// prepare is optional. It is called once for each lab, with the variants that will run in it.
	prepare func(context.Context, *diskLab, []diskVariant) error
	// destructive means that a lab can be used for only one turn.
	destructive bool
}

// diskRow is one load or copy.
type diskRow struct {
	name, how string
	variants  []diskVariant // without the release's
	goals     []diskGoal
	guarded   []metric // must not be worse than in the release
	measure   func(context.Context, *diskLab, diskVariant) (sample, error)
}

func diskPartNames() (names []string) {
	for _, p := range diskParts {
		names = append(names, p.name)
	}
	return names
}

func diskRowNames() (names []string) {
	for _, p := range diskParts {
		for _, row := range p.rows {
			if !slices.Contains(names, row.name) {
				names = append(names, row.name)
			}
		}
	}
	return names
}

// selectDiskParts returns the parts that the flags leave, with only the selected rows and variants. Each of the
// release's variants follows its counterpart. A part whose hosts have their own kernels runs only if it is named.
func selectDiskParts(partList, rowList, variantList string) (selected []diskPart, err error) {
	parts, partErr := parseNames("part", partList, diskPartNames())
	rows, rowErr := parseNames("row", rowList, diskRowNames())
	variants, variantErr := parseNames("variant", variantList, diskVariantNames)
	if err := errors.Join(partErr, rowErr, variantErr); err != nil {
		return nil, err
	}
	has := func(list []string, name string) bool { return list == nil || slices.Contains(list, name) }

	for _, part := range diskParts {
		if part.storage.ownKernels && parts == nil {
			continue
		}
		all := part.rows
		part.rows = nil
		for _, row := range all {
			offered := row.variants
			row.variants = nil
			for _, v := range offered {
				if has(variants, v.name) {
					row.variants = append(row.variants, v)
				}
				if has(variants, v.name) && v.mode != "" && has(variants, released.name) {
					row.variants = append(row.variants, v.inRelease())
				}
			}
			if has(rows, row.name) && row.variants != nil {
				part.rows = append(part.rows, row)
			}
		}
		if has(parts, part.name) && part.rows != nil {
			selected = append(selected, part)
		}
	}
	if selected == nil {
		return nil, errors.New("no part has any of the selected rows and variants")
	}
	return selected, nil
}

func measureDisk(ctx context.Context, r *run) error {
	parts, err := selectDiskParts(*diskPartsFlag, *diskRowsFlag, *diskVariantsFlag)
	if err != nil {
		return err
	}
	var errs []error
	for _, part := range parts {
		if ctx.Err() != nil {
			return errors.Join(append(errs, ctx.Err())...)
		}
		labs := &diskLabs{run: r, part: part, open: map[bool]*diskLab{}}
		results := newDiskResults(part)
		err := results.collect(cmp.Or(*diskRounds, part.rounds), func(row diskRow, v diskVariant) (sample, error) {
			return labs.turn(ctx, row, v)
		})
		labs.down()
		results.table(os.Stdout)
		if err = errors.Join(err, results.summarize(r.Report)); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", part.name, err))
		}
	}
	return errors.Join(errs...)
}

// diskLabs starts the labs of one part when they are first needed.
type diskLabs struct {
	*run
	part diskPart
	open map[bool]*diskLab // by diskVariant.release
}

// turn measures one variant in one row.
func (l *diskLabs) turn(ctx context.Context, row diskRow, v diskVariant) (sample, error) {
	if l.part.destructive {
		defer l.down()
	}
	if l.open[v.release] == nil {
		if err := l.up(ctx, v.release); err != nil {
			return nil, err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, turnLimit+*backlogTime+2**diskLoadTime)
	defer cancel()
	s, err := row.measure(ctx, l.open[v.release], v)
	if err != nil {
		l.say("%s.%s, %s: %v", l.part.name, row.name, v.name, err)
		return nil, err
	}
	l.say("%s.%s, %s: %s", l.part.name, row.name, v.name, describeDiskSample(s))
	return s, nil
}

func (l *diskLabs) up(ctx context.Context, release bool) (err error) {
	version, program := current.name, ""
	if release {
		version = released.name
		if program, err = l.releaseProgram(ctx); err != nil {
			return err
		}
	}
	l.say("%s: starting the hosts for the %s version", l.part.name, version)
	lab, err := newDiskLab(ctx, l.out+"/"+l.part.name+"-"+version, program, l.part.storage)
	if err != nil {
		return err
	}
	l.open[release] = lab
	if l.part.prepare == nil {
		return nil
	}

	var variants []diskVariant
	for _, row := range l.part.rows {
		for _, v := range row.variants {
			if v.release == release && !slices.Contains(variants, v) {
				variants = append(variants, v)
			}
		}
	}
	return l.part.prepare(ctx, lab, variants)
}

func (l *diskLabs) down() {
	for _, lab := range l.open {
		lab.down()
	}
	clear(l.open)
}
