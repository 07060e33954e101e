package server

import (
	"github.com/kiloraft/kiloraft/etcd/datadir"
	"github.com/kiloraft/kiloraft/server/storekey"
)

// unprotectedFiles is node.Config.UnprotectedFiles.
func (s *server) unprotectedFiles() []string {
	var dataDir datadir.Dir
	if s.cfg.hasDataDir() {
		dataDir = datadir.Dir(s.cfg.Member.DataDir)
	}
	return storekey.Unprotected(s.cfg.Store, dataDir, s.engine.KeyFingerprint())
}
