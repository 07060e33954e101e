package standby

import (
	"context"
	"errors"
	"slices"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/etcd/autocompact"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/shard"
)

// followCompaction repeats the source's compaction in a standby that leaves compactions to its clients, of which it has
// none yet. Any other standby keeps the history that its operator has chosen. Like a client's compaction, this one
// frees nothing within the retention.
func (s *session) followCompaction(ctx context.Context) error {
	list, err := s.cfg.Standby.nodes.ListSettings(ctx, &kiloraftpb.ListSettingsRequest{})
	isOff := func(setting *kiloraftpb.Setting) bool {
		return setting.Name == catalog.EtcdCompaction && setting.Value == autocompact.Policy{Off: true}.String()
	}
	if err != nil || !slices.ContainsFunc(list.Settings, isOff) {
		return err
	}
	own := max(s.compacted, shard.Revision(s.status().Record.Floor), shard.InitialRevision)
	target, err := s.source.compactedRevision(ctx, own, s.position())
	if err != nil || target <= own {
		return err
	}
	if err := s.history.confirm(ctx, s.status()); err != nil {
		return err
	}
	if err := s.cfg.Standby.keys.Compact(ctx, target); err != nil && !errors.Is(err, shard.ErrCompacted) {
		return err
	}
	s.compacted = target
	return nil
}

func (c *Cluster) compactedRevision(ctx context.Context, low, high shard.Revision) (shard.Revision, error) {
	revisions, err := c.keys.Revisions(ctx)
	return min(max(revisions.Compacted, low), high), err
}

// compactedRevision bisects, because etcd's Status does not have the revision. Mostly the first read settles it.
func (e *etcd) compactedRevision(ctx context.Context, low, high shard.Revision) (shard.Revision, error) {
	for at := low; low < high; at = low + (high-low)/2 {
		_, err := readRange(ctx, e.Reader, &etcdpb.RangeRequest{Key: lowestKey, Revision: int64(at), CountOnly: true})
		switch {
		case isCompacted(err):
			low = at + 1
		case err != nil:
			return 0, err
		default:
			high = at
		}
	}
	return high, nil
}
