package server

import (
	"context"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/node/join"
	"github.com/kiloraft/kiloraft/storage"
)

// foundsAtStart reports whether an empty store founds a cluster without Admin.Init. A node with Join never does: its cluster may
// only be silent.
func (c *Config) foundsAtStart() bool {
	return c.InitialShards != 0 && len(c.Join) == 0 && !c.InitAlone
}

// loneCluster returns what InitAlone founds, or nil.
func (c *Config) loneCluster() *join.InitOptions {
	if !c.InitAlone || len(c.Join) > 0 || c.Member != nil {
		return nil
	}
	return &join.InitOptions{Shards: max(c.InitialShards, 1)}
}

// foundAtStart does what Admin.Init does, before the node's port is served.
func (s *server) foundAtStart(ctx context.Context, waiting *uninitializedNode) (storage.Identity, error) {
	if _, err := waiting.Init(ctx, &pb.InitRequest{Shards: uint32(min(max(int64(s.cfg.InitialShards), 0), 1<<31))}); err != nil {
		if ctx.Err() != nil {
			return storage.Identity{}, ctx.Err()
		}
		return storage.Identity{}, api.Error(err)
	}
	id, _, err := s.engine.Identity()
	return id, err
}
