package guestnet

import "time"

// If the link between two switches breaks, a host that is cut off from all others can be the only one that clients
// reach. While its probes are lost, a host therefore watches for TCP acknowledgements to its guests. One that advances
// proves that the uplink works in both directions, which mere traffic does not.

// servedFor is how long such a proof keeps the host from failing.
const servedFor = time.Minute

// clients observes the guests' connections. It is not safe for concurrent use.
type clients interface {
	// served reports whether a client has acknowledged new data since the last call.
	served() bool
	close()
}

// servesClients reports whether clients have recently reached the guests. Its first call starts watching them. The
// caller holds the lock.
func (w *worker) servesClients() bool {
	if w.clients == nil && len(w.users.macs) > 0 {
		var err error
		if w.clients, err = w.watchClients(w.device, w.users.macs); err != nil {
			w.Log.Debug("cannot watch the clients of a network", "network", w.name, "err", err)
		}
	}
	if w.clients != nil && w.clients.served() {
		w.servedAt = time.Now()
	}
	return time.Since(w.servedAt) < servedFor
}

// forgetClients stops watching. The caller holds the lock.
func (w *worker) forgetClients() {
	if w.clients != nil {
		w.clients.close()
	}
	w.clients, w.servedAt = nil, time.Time{}
}
