package backlog

import "math/bits"

const pageSize, wordPages = 4 << 10, 64

// pageSet is a sparse bitmap of the pages of a disk. The zero value is empty.
type pageSet map[uint64]uint64

func (s pageSet) has(page uint64) bool { return s[page/wordPages]>>(page%wordPages)&1 != 0 }

// add adds the pages of a write, and returns the work that this adds to their flush. Rewriting a page adds none, and
// extending a run of pages adds only bytes.
func (s *pageSet) add(offset, length uint64) (l Load) {
	if *s == nil {
		*s = pageSet{}
	}
	first, end := offset/pageSize, (offset+length+pageSize-1)/pageSize
	joins := first > 0 && s.has(first-1) || s.has(end)
	for page := first; page < end; {
		word, n := page/wordPages, min(end-page, wordPages-page%wordPages)
		mask, old := (uint64(1)<<n-1)<<(page%wordPages), (*s)[word]
		(*s)[word] = old | mask
		joins = joins || old&mask != 0
		l.Bytes += float64(pageSize * bits.OnesCount64(mask&^old))
		page += n
	}
	if !joins {
		l.Extents = 1
	}
	return l
}
