package clusterconfig

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/access/limits"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/meta/pins"
	"github.com/kiloraft/kiloraft/shard"
)

// State is the configuration that a cluster has.
type State struct {
	Settings   []*pb.Setting // all, in order of name
	Policy     *auth.Policy
	Limits     *limits.Set
	Pins       *pins.Set
	Boundaries []string // the user keys of all kept boundaries, in order; also those that limits need
}

// isChosen reports whether a reset would change a setting.
func isChosen(s *pb.Setting) bool { return s.Set && (s.Value != s.MemberValue || s.Problem != "") }

// ErrShardsUnknown says that a list of shards does not show which boundaries are kept. A later list may.
var ErrShardsUnknown = errors.New("cannot tell which shard boundaries are kept")

// KeptBoundaries returns State.Boundaries for all shards of a cluster, which are in order of key.
//
// Only a replica knows whether its shard's start is kept. A shard without a report would look kept, and a shard that
// is missing from the list would hide a boundary. Both are errors that wrap ErrShardsUnknown.
func KeptBoundaries(shards []*pb.ShardInfo) (keys []string, err error) {
	users := shard.UserSpan()
	next := users.Start
	for _, sh := range shards {
		d := sh.GetDescriptor_()
		switch {
		case !users.Contains(d.GetStart()):
			continue
		case !bytes.Equal(d.Start, next):
			return nil, errChanging(next)
		case bytes.Equal(d.Start, users.Start): // no boundary
		case len(sh.Replicas) == 0:
			return nil, fmt.Errorf("%w: no replica of shard %d is reachable; see `kiloraft doctor`", ErrShardsUnknown, d.Id)
		case !d.Mergeable:
			keys = append(keys, string(d.Start[1:]))
		}
		next = d.End
	}
	if !bytes.Equal(next, users.End) {
		return nil, errChanging(next)
	}
	return keys, nil
}

func errChanging(key []byte) error {
	return fmt.Errorf("%w: the shards at \"%s\" are changing; try again", ErrShardsUnknown, shard.AbbreviateKey(key))
}

// limitBoundaries maps the user keys at which limits need kept boundaries to one of these limits.
func limitBoundaries(set *limits.Set) map[string]limits.Target {
	boundaries := map[string]limits.Target{}
	for key, target := range set.Borders() {
		boundaries[key[1:]] = target
	}
	return boundaries
}

// escaped returns a key or a name as the file and the commands take it.
func escaped[T string | []byte](key T) string { return shard.FormatUserKey([]byte(key)) }

// quoted is escaped for a message.
func quoted(key string) string { return `"` + escaped(key) + `"` }
