package repository

// A repository is founded by one cluster. A cluster that was restored from it may write there too: an heir.
//
// Nothing tells the heir of a lost cluster from a copy for a drill, whose original lives. So each cluster has a history
// of its own, and a writer sees no other: it cannot continue or expire another cluster's chains. An heir's chains have
// the beginning of its cluster ID in their names. All others are the founder's.
//
// Nor does a history that has stopped growing tell that its cluster is lost, so the user chooses between histories
// (heirs_plan.go). An heir first writes down where the others end. An earlier time cannot mean the heir.

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/kiloraft/kiloraft/backup/location"
	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/clusterid"
)

const (
	heirsFolder = "heirs/"
	// tagDigits is how many of the eight random digits of a ChainID are those of an heir's cluster ID.
	tagDigits = 5
)

func (id ChainID) isTagged(cluster shard.ClusterID) bool {
	return chainPattern.MatchString(string(id)) &&
		strings.HasPrefix(string(id[len(id)-8:]), cluster.String()[:tagDigits])
}

// tag makes a new chain one of the repository's writer.
func (r *Repository) tag(id ChainID) ChainID {
	if r.writer.IsZero() || r.writer == r.header.cluster {
		return id
	}
	return id[:len(id)-8] + ChainID(r.writer.String()[:tagDigits]) + id[len(id)-8+tagDigits:]
}

// A history is the chains of one cluster.
type history struct {
	historyEnd
	windows []Window
	newest  ChainID // restorable or not; "": it has no chain
	// found has the other histories as an heir found them. It is empty for the founder, and if the file is damaged.
	found []historyEnd
}

type historyEnd struct {
	cluster shard.ClusterID
	highest shard.Revision
	last    instant
}

func appendHistoryEnd(b []byte, e historyEnd) []byte {
	return codec.AppendUvarints(append(b, e.cluster[:]...), uint64(e.highest), uint64(e.last))
}

func decodeHeir(r *codec.Reader) []historyEnd {
	return readList(r, func(r *codec.Reader) (e historyEnd) {
		copy(e.cluster[:], r.Take(uint64(len(e.cluster))))
		e.highest, e.last = readRevision(r), readInstant(r)
		return e
	})
}

// An Origin is what a cluster was restored from. The zero value: it was not restored from a backup.
type Origin struct {
	Founder shard.ClusterID // of that repository
	Chain   ChainID
}

// ParseOrigin reads the beginning of the identity that package restore gives to the record of a restore.
func ParseOrigin(identity string) (o Origin) {
	var founder string
	if _, err := fmt.Sscanf(identity, "backup %s %s", &founder, &o.Chain); err == nil {
		o.Founder, _ = shard.ParseClusterID(founder) // or else it stays zero, which no repository has
	}
	return o
}

// Inherit is Create for a repository that another cluster has founded. It fails with ErrForeign unless the cluster is
// an heir, or was restored from a backup of a cluster that writes here, or was forced out of such a cluster.
func Inherit(
	ctx context.Context, l location.Location, key *Key, cluster shard.ClusterID, o Origin,
) (*Repository, error) {
	r, err := Open(ctx, l, key)
	if err != nil {
		return nil, err
	}
	histories, err := r.readHeirs(ctx)
	if err != nil {
		return nil, err
	}
	if !slices.ContainsFunc(histories, func(h history) bool { return h.cluster == cluster }) {
		isOrigin := func(h history) bool {
			return h.cluster == o.Founder || o.Chain.isTagged(h.cluster) || clusterid.Succeeds(cluster, h.cluster)
		}
		if !slices.ContainsFunc(histories, isOrigin) {
			return nil, r.checkCluster(cluster)
		}
		if err := r.writeHeir(ctx, cluster); err != nil {
			return nil, err
		}
	}
	r.writer = cluster
	return r, nil
}

func (r *Repository) writeHeir(ctx context.Context, cluster shard.ClusterID) error {
	s, err := r.skim(ctx, Goal{})
	if err != nil {
		return err
	}
	payload := appendList(newPayload(), s.histories, func(b []byte, h history) []byte {
		return appendHistoryEnd(b, h.historyEnd)
	})
	file, err := r.seal(fmt.Sprintf("%s%v_%016x", heirsFolder, cluster, uint64(newFileID())), payload)
	if err != nil {
		return err
	}
	return r.location.Put(ctx, file.Name, file.content)
}

// readHeirs returns the histories without their chains. The founder's is first.
func (r *Repository) readHeirs(ctx context.Context) ([]history, error) {
	histories := []history{{historyEnd: historyEnd{cluster: r.header.cluster}}}
	for file, err := range r.location.List(ctx, heirsFolder) {
		if err != nil {
			return nil, err
		}
		name, _, _ := strings.Cut(strings.TrimPrefix(file.Name, heirsFolder), "_")
		cluster, err := shard.ParseClusterID(name)
		if err != nil || cluster == histories[len(histories)-1].cluster { // a standby has written a second file
			continue
		}
		found, err := readFile(ctx, r, file.Name, decodeHeir)
		if err != nil && !isUnreadable(err) {
			return nil, err
		}
		histories = append(histories, history{historyEnd: historyEnd{cluster: cluster}, found: found})
	}
	return histories, nil
}

// divide finds the histories of a survey that has its chains, and hides from a writer those of other clusters.
func (s *Survey) divide() {
	for _, c := range s.Chains {
		h := s.historyOf(c.ID)
		h.highest, h.last = max(h.highest, c.highest), max(h.last, c.lastActive)
		h.windows = append(h.windows, c.Windows...)
		h.newest = c.ID
		for i := range c.Windows {
			c.Windows[i].Cluster = h.cluster
		}
	}
	switch r := s.repository; {
	case r.writer == r.header.cluster:
		s.hide(func(c *Chain) bool { return s.ClusterOf(c.ID) != r.writer })
	case !r.writer.IsZero(): // also if its file is lost
		s.hide(func(c *Chain) bool { return !c.ID.isTagged(r.writer) })
	}
}

func (s *Survey) hide(matches func(*Chain) bool) {
	all := slices.Concat(s.hidden, s.Chains)
	s.Chains, s.hidden = nil, nil
	for _, c := range all {
		if matches(c) {
			s.hidden = append(s.hidden, c)
		} else {
			s.Chains = append(s.Chains, c)
		}
	}
}

func (s *Survey) historyOf(id ChainID) *history {
	heir := slices.IndexFunc(s.histories[1:], func(h history) bool { return id.isTagged(h.cluster) })
	return &s.histories[heir+1]
}

// ClusterOf returns the cluster that has written a chain.
func (s *Survey) ClusterOf(id ChainID) shard.ClusterID { return s.historyOf(id).cluster }
