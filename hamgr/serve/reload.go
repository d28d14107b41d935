package serve

import (
	"time"

	"github.com/hamgr/hamgr/hamgr/api"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/config"
)

// OnReload registers a function that applies reloaded settings. Call it only from Role.Start.
func (n *Node) OnReload(apply func(config.Config)) { n.onReload = append(n.onReload, apply) }

// settings returns the API's access to the configuration, or nil if the node was not started by config.Run.
func (n *Node) settings() api.Settings {
	if n.Config.Live == nil {
		return nil
	}
	return liveSettings{n}
}

// returnAfter returns the value of that setting which is in effect.
func (n *Node) returnAfter() time.Duration {
	if n.Config.Live == nil {
		return n.Config.ReturnAfter
	}
	return n.Config.Live.Current().ReturnAfter
}

// liveSettings implements api.Settings.
type liveSettings struct{ *Node }

func (n liveSettings) Current() config.Config { return n.Config.Live.Current() }

func (n liveSettings) Reload() (apiv1.Reloaded, error) {
	changes, err := n.Config.Live.Reload(func(c config.Config) {
		n.alarms.SetReceivers(c.Receivers())
		for _, apply := range n.onReload {
			apply(c)
		}
		n.report("settings", c.Mistake)
	})
	if err != nil {
		n.Log.Error("the configuration was not reloaded", "err", err)
		return apiv1.Reloaded{}, apiv1.Failure(apiv1.CodeFailed,
			"nothing was changed; correct the file, and reload it again", "%v", err).
			WithDetail(apiv1.DetailInvalidConfig)
	}
	if changes.NotSaved != nil {
		n.Log.Warn("cannot save a copy of the working configuration", "err", changes.NotSaved)
	}
	n.Log.Info("reloaded the configuration", "applied", changes.Applied, "need_restart", changes.NeedRestart)
	return apiv1.Reloaded{ // Empty lists must not be null in JSON.
		Node:        n.Config.Node,
		Applied:     append([]string{}, changes.Applied...),
		NeedRestart: append([]string{}, changes.NeedRestart...),
		Warnings:    changes.Warnings,
	}, nil
}
