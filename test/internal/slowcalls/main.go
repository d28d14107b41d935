// Command slowcalls runs a daemon as if its guest were larger. It delays the system calls that allocate or free the
// guest's memory, and those that delete or flush its disks, in proportion to their bytes. It needs Linux 6.5.
//
// The daemon keeps the process ID of this command, and needs no changes. A child process receives its system calls
// through seccomp, and logs each delay as a line with the kind of work and the seconds.
package main

import (
	"errors"
	"flag"
	"log"
	"os"
)

func main() {
	var c costs
	flag.Int64Var(&c.memoryMiB, "memory-mib", 1024, "the real memory of the guest")
	flag.Float64Var(&c.memoryScale, "memory-scale", 1, "how many bytes each byte of that memory stands for")
	flag.Float64Var(&c.diskScale, "disk-scale", 1, "the share of a thin disk that counts as used when it is deleted")
	flag.StringVar(&c.flushDir, "flush-dir", "", "the directory in which all flushes are delayed")
	flag.StringVar(&c.flushDelay, "flush-delay", "", "the file that contains that delay, such as 7s")
	logFile := flag.String("log", "/dev/stderr", "the file to append the delays to")
	supervisor := flag.Bool("supervisor", false, "run as the child process")
	flag.Parse()
	var err error
	switch {
	case *supervisor:
		err = supervise(c, *logFile)
	case flag.NArg() == 0:
		err = errors.New("no command was given")
	default:
		err = execSupervised(os.Args[1:len(os.Args)-flag.NArg()], flag.Args())
	}
	if err != nil {
		log.Fatal("slowcalls: ", err)
	}
}
