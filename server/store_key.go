package server

import (
	"github.com/kiloraft/kiloraft/etcd/datadir"
	"github.com/kiloraft/kiloraft/server/storekey"
)

// unprotectedFiles is node.Config.UnprotectedFiles.
func (s *server) unprotectedFiles() []string {
	var dataDir, walDir string
	if s.cfg.hasDataDir() {
		dataDir, walDir = s.cfg.Member.DataDir, s.cfg.Member.WALDir
	}
	return storekey.Unprotected(s.cfg.Store, datadir.Dir(dataDir), walDir, s.engine.KeyFingerprint())
}
