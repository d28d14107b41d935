// Package annex repeats the measurements in Annex A of ETSI GS NFV-REL 002: the cost of dividing a network function's
// flows (A.1), and of replicating its state to a second host (A.2). It uses real taps, bridges, networks and processes.
package annex
