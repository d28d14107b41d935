// Package guestwatch looks after a guest for as long as it runs on this host, with or without a replica. Its objects
// outlive the sessions of package replication, and never delay a checkpoint.
//
// Clock, Prober, Freezer, FreezeWatch, Power, Connections, Ports and Reachability are independent of each other. Each
// has a Run method, which package primary calls in a goroutine of its own. EventLog has no goroutine; it records why the
// guest stopped.
package guestwatch
