package station

import (
	"bufio"
	"fmt"
	"net"
	"os"

	"github.com/hamgr/hamgr/hamgr/vnf"
)

// Main must be called from TestMain. In a host's process, it runs the program with its configuration, and does not
// return.
func Main(run func(config string, start func(state any, c vnf.Config) (*vnf.Function, error)) error) {
	if config := os.Getenv(variable); config != "" {
		fmt.Println(run(config, start))
		os.Exit(1)
	}
}

// start creates the network function. It reads the test's commands from standard input, and prints each event.
func start(state any, c vnf.Config) (*vnf.Function, error) {
	ln, err := net.Listen("tcp4", fmt.Sprint(":", logPort))
	if err != nil {
		return nil, err
	}
	c.Listener, c.Report = ln, func(r vnf.Report) {
		if r.Event == vnf.Serving {
			if err := AddAddress(c.Address.String()); err != nil {
				r.Event = vnf.Event(err.Error())
			}
		}
		fmt.Println(r.Event)
	}
	f := vnf.New(state, c)
	go func() {
		for in := bufio.NewScanner(os.Stdin); in.Scan(); {
			var o vnf.Order
			_, _ = fmt.Sscan(in.Text(), &o.Generation, &o.Role, &o.Backup) // A master may have no backup.
			if err := f.Obey(o); err != nil || o.Role == vnf.Backup {
				fmt.Println(err)
			}
		}
		os.Exit(0)
	}()
	fmt.Println("ready")
	return f, nil
}
