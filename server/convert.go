package server

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"

	"github.com/kiloraft/kiloraft/storage/format1"
)

// conversionGCPercent applies while a store is converted. Pebble holds what the old WAL has in memory then, on
// the Go heap if it is built without cgo, and a node's usual slack would multiply that.
const conversionGCPercent = 20

// convertStore converts a store of release f564b88, and leaves others alone.
func (s *server) convertStore(ctx context.Context) error {
	if cfg := (format1.Config{Dir: s.cfg.Store, Logger: s.log}); format1.Pending(cfg) {
		defer debug.SetGCPercent(debug.SetGCPercent(conversionGCPercent))
		if m, ok := format1.Membership(cfg); ok {
			if err := s.awaitPeers(ctx, m, "format 1 (Kiloraft 0.1.0)"); err != nil {
				return err
			}
		}
		if err := format1.Convert(ctx, cfg); errors.Is(err, context.Canceled) {
			s.log.Info("conversion interrupted; the store is unchanged and will be converted at the next start", "store", s.cfg.Store)
			return ctx.Err()
		} else if err != nil {
			return fmt.Errorf("store %s: %w", s.cfg.Store, err)
		}
		debug.FreeOSMemory()
	}
	kept := filepath.Join(s.cfg.Store, format1.KeptDir)
	if _, err := os.Stat(kept); err == nil {
		s.log.Info("keeping the format 1 store; remove its directory once you no longer need to roll back",
			"folder", kept)
	}
	return nil
}
