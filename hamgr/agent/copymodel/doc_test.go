// Package copymodel is a model test of the disk copies on one host. It contains only tests.
//
// The host runs the real packages replica, seed, pools, diskstore and storage, with libvirt's test driver instead of
// QEMU. Its disk_dir and its storage pool (pool_test.go) are small faultfs, and its clock is that of testing/synctest.
// The test plays the managers, using core.Apply, and the other hosts, using the wire protocol. It knows what each
// guest's disks contained at every commit.
//
// A plan (plan_test.go) is a random sequence of steps (steps_test.go, move_test.go, stall_test.go,
// ownimage_test.go, return_test.go, loan_test.go). Each step may have a fault, which strikes at one of its system calls
// (faults_test.go). The copies are checked after each step (checks_test.go, loss_test.go, space_test.go), and again
// once all faults have ended (recovery_test.go).
//
// A failure prints a minimal plan as Go code. Add it to regression_test.go, which prints the log of a plan that fails.
package copymodel
