package vnf

import "context"

// attach runs the initial sync of all tables to a backup. Turns continue meanwhile, and their output is not held until
// the last entry has been logged. attach returns nil once the backup has acknowledged everything.
func (f *Function) attach(l *link, o Order) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if l.Err() != nil { // a new order has arrived
		return context.Cause(l)
	}

	f.master = master{link: l}
	f.out.reset(0, 0)
	f.last++
	h := hello{
		Protocol: protocolVersion, Generation: o.Generation, Lease: o.Lease, Version: f.config.Version, Records: f.last,
	}

	for _, t := range f.tables {
		h.Tables = append(h.Tables, t.schema())
	}
	f.pending = jsonRecord(recordHello, h)
	for _, t := range f.tables {
		err := t.copyTo(func(changes []byte) error {
			f.log(recordChanges, changes)
			return f.await(l)
		})
		if err != nil {
			return err
		}
	}

	f.log(recordCopied, nil)
	f.syncedAt = f.last
	return f.await(l)
}

// await waits until the backup has acknowledged all records so far. The caller holds mu, which await releases while it
// waits.
func (f *Function) await(l *link) error {
	record := f.last
	f.mu.Unlock()
	f.pump()
	for l.Err() == nil && !f.out.has(record) {
		select {
		case <-l.acks:
		case <-l.Done():
		}
	}
	f.mu.Lock()
	return context.Cause(l) // nil while the link is up
}
