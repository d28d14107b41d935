package api

import (
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// roomCacheTime is how long the hosts' capacities are cached. They change slowly, and every host must be asked.
const roomCacheTime = 5 * time.Second

// addRoom adds each host's capacity to the list.
func (s *Server) addRoom(st core.State, list []apiv1.NodeStatus) {
	rooms := s.rooms.get(0, func() map[string]*apiv1.Room {
		return fromHosts(s, st, st.Hosts(), func(host string) (*apiv1.Room, error) {
			return s.host(host).Room(), nil
		})
	})
	for i := range list {
		list[i].Room = rooms[list[i].Name]
	}
}
