package image

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/asuser"
	"github.com/hamgr/hamgr/internal/storageid"
	"github.com/hamgr/hamgr/storage/wire"
)

// A tool may create an empty image in the place of a lost one, or overwrite an image, while the guest is off. The
// replica then has the only copy of the guest's data. No metadata tells that from a copy or an edit of the image,
// least of all once the guest has written to it. The record therefore has the checksums of a few blocks of each image.

const (
	// A fingerprint has up to fingerprintBlocks blocks of fingerprintBlock bytes.
	fingerprintBlocks, fingerprintBlock = 32, 4096
	// fingerprintAge is the age at which a running guest's fingerprint is renewed. That happens sooner after its start.
	fingerprintAge = 10 * time.Minute
)

// errDataLost describes an image that no longer matches its fingerprint.
var errDataLost = errors.New("the image no longer seems to have the data that the guest has left in it")

// fingerprint describes the data in a file or a device, whatever its format is.
type fingerprint struct {
	Sums    map[int64]uint32 `json:"sums,omitempty"` // of blocks that are not zero, by offset
	Of      storageid.ID     `json:"of"`
	Content content          `json:"content"`
	Taken   int64            `json:"taken_ns"`
	Run     string           `json:"run,omitempty"` // the virt.Run that was using the image
	// Missed means that the image has been seen missing since, and has not come back with the same Content.
	Missed bool `json:"missed,omitempty"`
	// Damaged means that the image has been seen overwritten or cut short while the guest was off. After its start, the
	// guest's own writes look the same.
	Damaged bool `json:"damaged,omitempty"`
	// Templates describes the image's backing files by path, if the guest is off.
	Templates map[string]fingerprint `json:"templates,omitempty"`
}

// dataLoss counts the blocks of a fingerprint that an image no longer has.
type dataLoss struct {
	of, changed, erased int
	otherFile, missed   bool
}

// serious reports whether an edit or a copy cannot explain the loss. A guest may rewrite all of its image, but rarely
// erases most of it. A copy differs only in what was written since it was made. Equal blocks do not vouch for the
// successor of a missing image, because it may be the template that the guest was made from.
func (l dataLoss) serious() bool {
	return l.erased > l.of/2 || l.otherFile && (l.missed || l.changed > l.of/16)
}

// readImage calls read with an image that is open without readahead.
func readImage[T any](path string, read func(*os.File) (T, error)) (result T, err error) {
	var f *os.File
	err = asuser.OrOwner(path, func() (err error) {
		f, err = os.Open(path)
		return err
	})
	if err != nil {
		return result, err
	}
	defer f.Close()
	_ = unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_RANDOM) // It only saves work.
	return read(f)
}

// sumAt returns the checksum of a block, and whether it has any data. The blocks beyond the end have none.
func sumAt(f io.ReaderAt, offset int64) (sum uint32, used bool, err error) {
	var block [fingerprintBlock]byte
	if _, err := f.ReadAt(block[:], offset); err != nil && !errors.Is(err, io.EOF) {
		return 0, false, err
	}
	return crc32.ChecksumIEEE(block[:]), !wire.IsZero(block[:]), nil
}

// sparseReader is the part of os.File that finds and reads the data of an image.
type sparseReader interface {
	io.ReaderAt
	io.Seeker
}

// sampleSums returns the Sums of a fingerprint. It spreads its reads as sampleNonZero does.
func sampleSums[F sparseReader](f F) (map[int64]uint32, error) {
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return nil, err
	}
	sums, deadline := map[int64]uint32{}, time.Now().Add(sampleTime)
	for n := range int64(maxSamples) {
		if len(sums) == fingerprintBlocks || n >= minSamples && time.Now().After(deadline) {
			break
		}
		_, fraction := math.Modf(float64(n) * (math.Phi - 1))
		offset := int64(fraction * float64(size))
		if n%2 == 1 { // A large disk often has all of its data near the beginning.
			offset = int64(fingerprintBlock * math.Pow(float64(size)/fingerprintBlock, fraction))
		}
		if n >= maxSamples/2 { // The image is mostly empty. Seeking comes last, because it makes ZFS flush the file.
			if data, _ := f.Seek(offset, unix.SEEK_DATA); data > offset { // It is 0 if no data follows.
				offset = data + n/2%fingerprintBlocks*8*fingerprintBlock
			}
		}
		offset -= offset % fingerprintBlock

		sum, used, err := sumAt(f, offset)
		if err != nil {
			return nil, err
		}
		if used {
			sums[offset] = sum
		}
	}
	return sums, nil
}

// takeFingerprint reads an image. run is empty if the guest is off.
func takeFingerprint(path string, info fs.FileInfo, run string) (p fingerprint, err error) {
	p.Content, p.Taken, p.Run = contentOf(info), time.Now().UnixNano(), run
	p.Content.Final = run == ""
	if p.Of, err = storageid.Identify(context.Background(), path); err != nil {
		return p, err
	}
	sums, err := storageid.Call(context.Background(), "the data of "+path, func() (map[int64]uint32, error) {
		return readImage(path, sampleSums)
	})
	if len(sums) > 0 {
		p.Sums = sums
	}
	return p, err
}

// isOfOtherFile reports whether another file or volume has taken the path of the fingerprint's image.
func (p fingerprint) isOfOtherFile() bool {
	return storageid.Resolve(context.Background(), p.Of).State != storageid.Present
}

// showsDamage reports whether the image of a guest that has been off since the fingerprint was cut short or mostly
// overwritten. An image with only a few blocks consists of its format's own tables, and those change when it grows.
func (p fingerprint) showsDamage(now fs.FileInfo, loss dataLoss) bool {
	cut := false
	for offset := range p.Sums {
		cut = cut || now.Size() <= offset && offset < p.Content.Size
	}
	return p.Content.Final && (cut || loss.of >= fingerprintBlocks/2 && loss.changed > loss.of/2)
}

// compare returns what the image at the fingerprint's path has lost.
func (p fingerprint) compare() (dataLoss, error) {
	otherFile := p.isOfOtherFile()
	return readImage(p.Of.Name, func(f *os.File) (dataLoss, error) {
		loss := dataLoss{of: len(p.Sums), otherFile: otherFile, missed: p.Missed}
		for offset, want := range p.Sums {
			sum, used, err := sumAt(f, offset)
			if err != nil {
				return loss, err
			}
			if sum != want {
				loss.changed++
			}
			if !used {
				loss.erased++
			}
		}
		return loss, nil
	})
}

// followData returns the next fingerprint of a newest image, and whether that image has lost the guest's data. The
// fingerprint of such an image stays until the guest starts, because the right file may still come back.
func (c comparison) followData(path string) (next fingerprint, lost bool) {
	ctx, running := context.Background(), c.run.ID != ""
	last := c.record.Fingerprints[path]
	info, err := statImage(ctx, path)
	if errors.Is(err, fs.ErrNotExist) {
		last.Missed = last.Missed || storageid.Resolve(ctx, last.Of).State == storageid.Gone
	} else if err == nil && last.Content.matches(info) {
		last.Missed, last.Damaged = false, false
	}

	switch started := running && c.run.ID != last.Run; {
	case started && len(last.Sums) > 0 && !c.run.Migrated:
		loss, unread := storageid.Once(ctx, storageid.WorkPatience, "read "+path, last.compare)
		last, lost = fingerprint{}, unread != nil || loss.serious() || last.Damaged
	case started, last.Taken == 0:
	case running:
		taken := time.Unix(0, last.Taken)
		if time.Since(taken) < min(taken.Sub(c.run.Started), fingerprintAge) || last.isOfOtherFile() {
			return last, false
		}
	case err != nil || last.Content.matches(info) && !last.isOfOtherFile():
		return last, false
	default:
		loss, unread := storageid.Call(ctx, "the data of "+path, last.compare)
		if unread != nil {
			return last, false
		}
		last.Damaged = last.showsDamage(info, loss)
		// Following the changes would hide an image that is erased slowly.
		if loss.serious() || last.Content.Final && loss.changed > 0 {
			return last, loss.serious() || last.Damaged
		}
	}

	if err != nil {
		return last, lost
	}
	if next, err = takeFingerprint(path, info, c.run.ID); err != nil {
		return last, lost
	}
	return next, lost
}

// nextFingerprints returns the record's next Fingerprints, and the paths of the images that have lost their data.
func (c comparison) nextFingerprints() (prints map[string]fingerprint, lost []string) {
	if c.run.ID != "" && c.run.ID != c.record.Run { // The guest does not run from its newest images.
		return c.record.Fingerprints, nil
	}

	prints = map[string]fingerprint{}
	var mu sync.Mutex
	var reading sync.WaitGroup
	for _, image := range c.record.Disks {
		if !filepath.IsAbs(image.Path) {
			continue
		}
		reading.Go(func() {
			next, isLost := c.followData(image.Path)
			if next.Content.Final {
				next.Templates = c.templatesOf(image)
			}
			mu.Lock()
			defer mu.Unlock()
			if next.Taken != 0 {
				prints[image.Path] = next
			}
			if isLost {
				lost = append(lost, image.Path)
			}
		})
	}
	reading.Wait()
	return nilIfEmpty(prints), lost
}

// checkData adds what the fingerprints show to a report, and to the stored record. c must have the updated record. The
// images are read outside WithDomain, for whose lock the guest's checkpoints would wait.
func (c comparison) checkData(ctx context.Context, h *virt.Host, report *apiv1.GuestDisks) error {
	prints, lost := c.nextFingerprints()
	for i, d := range report.Disks {
		if !report.Running && d.Error == "" && slices.Contains(lost, d.Newest) {
			report.Disks[i].Error = errDataLost.Error()
		}
	}
	if reflect.DeepEqual(prints, c.record.Fingerprints) {
		return nil
	}

	replaced := report.Running && len(lost) > 0
	report.Replaced = report.Replaced || replaced
	err := changeRecord(ctx, h, report.Domain, func(r *diskRecord) {
		first := reflect.DeepEqual(r.Fingerprints, c.record.Fingerprints) // Another check may have been faster.
		if first {
			r.Fingerprints = prints
		}
		if replaced && (first || !c.last.AwaitsSession) {
			r.Replaced, r.KeepsReplica = true, c.last.AwaitsSession
		}
	})
	if err != nil && replaced { // A mere renewal can wait.
		return fmt.Errorf("%w: %w", ErrNotRecorded, err)
	}
	return nil
}
