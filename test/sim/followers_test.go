package sim

import (
	"testing"
	"time"
)

// In this scenario followers are closed much more often than in others, while shards are written, split and merge.
var followerScripts = addScripts(map[string]scripted{"FollowersRead": {
	script: func(s *Script) {
		w, loop := s.run.workload, s.run.loop
		reading := true
		w.connectedSince = loop.now + time.Second
		s.Every(3*ms, func() {
			if reading {
				w.clients[0].readAtFollower(w.keys[loop.rand.IntN(len(w.keys))], time.Second, func() {})
			}
		})
		s.Sleep(2 * time.Second)
		border := append(w.keys[1][:len(w.keys[1]):len(w.keys[1])], 0)
		s.Split(border)
		s.Sleep(500 * ms)
		s.Merge(border)
		s.Sleep(500 * ms)
		reading = false
	},
	adjust: func(cfg *Config) {
		cfg.UserShards = 3
		cfg.Workload.Clients, cfg.Workload.Concurrent, cfg.Workload.Keys, cfg.Workload.Transactions = 3, 2, 9, 20
		cfg.Workload.Think = 20 * ms
	},
}})

func TestFollowersRead(t *testing.T) {
	longWithoutRace(t)
	runScripts(t, followerScripts)
}
