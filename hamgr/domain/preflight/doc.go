// Package preflight checks whether a guest can be protected, and whether a host can run it. The guest's host describes
// what the guest requires (NeedsOf), and each candidate host compares that with what it has (CheckHost).
package preflight
