package archive

// Progress receives the number of bytes that have been processed so far. A nil Progress is allowed.
type Progress func(done, total uint64)

// progress adds up the work on several disks. A nil *progress reports nothing.
type progress struct {
	report      Progress
	done, total uint64
}

func (p *progress) add(bytes uint64) {
	if p != nil && p.report != nil {
		p.done += bytes
		p.report(p.done, p.total)
	}
}
