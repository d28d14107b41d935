package functioncmd

import "github.com/hamgr/hamgr/hamgr/vnf"

// StartFunc starts replicating the vnf.Table fields of the struct that state points to. The programs use ViaDaemon, and
// tests use a function that needs no hamgr daemon.
type StartFunc = func(state any, c vnf.Config) (*vnf.Function, error)

// ViaDaemon returns a StartFunc that registers the function with the local hamgr daemon under the given name.
func ViaDaemon(name string) StartFunc {
	return func(state any, c vnf.Config) (*vnf.Function, error) { return vnf.Join(name, state, c) }
}
