package alarm

import (
	"context"
	"iter"
	"slices"
	"time"
)

// A host's failure causes several notices for each of its guests. This file decides which of them are sent together.

const (
	// gatherFor is how long a message to people waits for further notices. Each one restarts the wait, up to maxGathers
	// times its length.
	gatherFor  = time.Second
	maxGathers = 3
	// resolutionsWait limits how long people wait for the news that some of many similar alarms are over.
	resolutionsWait = 5 * time.Minute
	// summaryFrom is the smallest number of notices that people get as a summary.
	summaryFrom = 6
	// maxBatch limits the notices in one request or connection.
	maxBatch = 100
)

// forPeople reports whether people read the receiver's messages.
func (s destination) forPeople() bool { return s.Type == "mail" || formats[s.Type].people }

// batches splits notices into the lists that are delivered together.
func (s destination) batches(list []Notice) iter.Seq[[]Notice] {
	size := 1
	switch {
	case s.forPeople() && len(list) >= summaryFrom:
		size = len(list)
	case s.Type == "alertmanager", s.Type == "syslog": // A syslog connection can take closeWait.
		size = maxBatch
	}
	return slices.Chunk(list, size)
}

// gather waits for the notices that belong in the same message to people. It returns immediately for other receivers.
func (s *sender) gather(ctx context.Context) {
	if !s.forPeople() {
		return
	}
	began := time.Now()
	var urgent time.Time // when the first notice arrived that must not be held
	for {
		if urgent.IsZero() && !s.awaitsResolutions() {
			urgent = time.Now()
		}
		limit := time.Until(began.Add(resolutionsWait))
		if !urgent.IsZero() {
			limit = min(s.gatherFor, time.Until(urgent.Add(maxGathers*s.gatherFor)))
		}
		select {
		case <-s.queue.wake:
		case <-time.After(limit):
			return
		case <-ctx.Done():
			return
		}
	}
}

// awaitsResolutions reports whether only resolutions are queued, each of one of many similar alarms that are not all
// over yet. The guests of a failed host get their new replicas one after another, which is not worth a message each.
func (s *sender) awaitsResolutions() bool {
	ended, active := map[string]int{}, map[string]int{}
	for _, n := range s.queue.waiting() {
		if n.Stage != Ends {
			return false
		}
		ended[n.Type]++
	}
	for _, n := range s.lasting() {
		active[n.Type]++
	}
	for typ, count := range ended {
		if active[typ] == 0 || active[typ]+count < summaryFrom {
			return false
		}
	}
	return len(ended) > 0
}
