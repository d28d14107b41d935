package vnf

// Event is the type of a Report.
type Event string

// The events that an instance reports to its program.
const (
	Serving Event = "serving" // this instance is now the master, and the program may claim the service address
	Copied  Event = "copied"  // the backup has all entries, and can become the master
	Lost    Event = "lost"    // replication ended; after a complete copy, output is held until the next order
	Refused Event = "refused" // like Lost, because the backup rejected the log; Report.Err says why
	Fenced  Event = "fenced"  // this instance has stopped, because another serves in a newer generation
	Hangs   Event = "hangs"   // a handler has not returned
)

// Report notifies the program of an event in its instance.
type Report struct {
	Generation uint64 // the generation of the order that the event belongs to
	Event      Event
	Err        error // the cause, if the event is a failure
}

// report passes a non-empty report to the program. The caller must not hold mu.
func (f *Function) report(r Report) {
	if f.config.Report != nil && r.Event != "" {
		f.reporting.Lock()
		defer f.reporting.Unlock()
		f.config.Report(r)
	}
}
