package cluster

// This is the only file that knows raft-wal's private file format. It repairs a log that was interrupted while it
// switched to a new segment file, which raft-wal cannot do itself. walrepair_test.go fails if the format changes.
//
// A segment is a file header followed by frames (see raft-wal's segment/format.go). Each write appends one frame per
// log entry, an index frame if the write fills the segment, and a commit frame. A segment with an index is "sealed".

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
)

// Sizes in a segment file, in bytes.
const (
	fileHeaderSize = 32
	// frameHeaderSize is also the size of a commit frame, and every frame is padded to a multiple of it.
	frameHeaderSize = 8
)

// openSegments returns raft-wal's access to the segment files in dir, after it has repaired the last one.
func openSegments(dir string, meta *metadb.BoltMetaDB) (*segment.Filer, error) {
	segments := segment.NewFiler(dir, segmentFS{fs.New()})
	return segments, finishRotation(dir, segments, meta)
}

// finishRotation adds a new segment if the last one is sealed. That happens when a process exits, or cannot write,
// between sealing a segment and recording the next one. raft-wal would reject all entries for such a log.
func finishRotation(dir string, segments *segment.Filer, meta *metadb.BoltMetaDB) error {
	state, err := meta.Load(dir)
	if err != nil {
		return err
	}
	if len(state.Segments) == 0 {
		return nil
	}
	last := &state.Segments[len(state.Segments)-1]
	w, err := segments.RecoverTail(*last)
	if errors.Is(err, os.ErrNotExist) { // raft-wal creates the file
		return nil
	}
	if err != nil {
		return err
	}
	defer w.Close()

	sealed, indexOffset, err := w.Sealed()
	if err != nil {
		return err
	}
	if !sealed {
		return nil
	}
	file := filepath.Join(dir, segment.FileName(*last))
	committed, err := dropUncommittedIndex(file, w.(*segment.Writer), indexOffset)
	if err != nil {
		return err
	}
	if !committed {
		return nil
	}

	now := time.Now()
	last.SealTime, last.MaxIndex, last.IndexStart = now, w.LastIndex(), indexOffset
	state.Segments = append(state.Segments, types.SegmentInfo{
		ID: state.NextSegmentID, BaseIndex: last.MaxIndex + 1, MinIndex: last.MaxIndex + 1,
		SizeLimit: segmentSize, Codec: last.Codec, CreateTime: now,
	})
	state.NextSegmentID++
	return meta.CommitState(state)
}

// dropUncommittedIndex reports whether the index of a sealed segment was committed, and removes it if not.
//
// A full disk or a crash can cut off the write that contains the index. raft-wal discards the entries of that write
// but keeps its index, and then rejects new entries or looks for old ones at the wrong offsets. An empty frame header
// ends a segment, so one is written after the last commit frame.
func dropUncommittedIndex(file string, w *segment.Writer, indexOffset uint64) (committed bool, err error) {
	end := int64(fileHeaderSize)
	if last := w.LastIndex(); last > 0 {
		offset, err := w.OffsetForFrame(last)
		if err != nil {
			return false, fmt.Errorf("locate entry %d: %w", last, err)
		}
		entry, err := w.GetLog(last)
		if err != nil {
			return false, fmt.Errorf("read entry %d: %w", last, err)
		}
		defer entry.Close()
		padded := int64(len(entry.Bs)+frameHeaderSize-1) / frameHeaderSize * frameHeaderSize
		// Skip the entry's frame and the next frame header. That is either the header of the index, which then belongs
		// to the same write, or a commit frame.
		end = int64(offset) + frameHeaderSize + padded + frameHeaderSize
		committed = int64(indexOffset) == end
	}

	f, err := os.OpenFile(file, os.O_WRONLY, 0)
	if err != nil {
		return false, err
	}
	defer f.Close()

	if !committed {
		if _, err := f.WriteAt(make([]byte, frameHeaderSize), end); err != nil {
			return false, err
		}
	}
	return committed, f.Sync() // the process that wrote the index may have exited before it synced
}
