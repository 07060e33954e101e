package sim

import (
	"slices"
	"testing"
	"testing/cryptotest"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/node"
	"github.com/kiloraft/kiloraft/replica"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// Digest checks report no difference while clients write, GC removes versions, and every fault is
// injected.
func TestChecksFindNoDifference(t *testing.T) {
	longWithoutRace(t)
	compared := uint64(0)
	for seed := range uint64(4) {
		report, err := Run(Config{Seed: 900 + seed, PinRandom: func(s uint64) { cryptotest.SetGlobalRandom(t, s) }, GC: &GCConfig{Retention: time.Second, VersionsPerSecond: 50_000}})
		if err != nil {
			t.Fatal(err)
		}
		compared += report.ReplicasCompared
	}
	if compared < 60 {
		t.Errorf("only %d comparisons", compared)
	}
}

// A digest check finds a replica with a lost write, another value or an additional key. It does
// not blame the other replicas.
func TestCheckFindsADifference(t *testing.T) {
	longWithoutRace(t)
	plant := map[string]func(b *storage.Batch, key []byte, v storage.Version){
		"another value": func(b *storage.Batch, key []byte, v storage.Version) {
			b.PutVersion(key, v.Revision, v.Header, []byte("tampered"))
		},
		"a tombstone": func(b *storage.Batch, key []byte, v storage.Version) {
			b.PutVersion(key, v.Revision, storage.VersionHeader{Op: v.Header.Op, Tombstone: true}, nil)
		},
		"a key too many": func(b *storage.Batch, key []byte, v storage.Version) {
			b.PutVersion(append(append([]byte(nil), key...), '!'), v.Revision, v.Header, nil)
		},
	}
	for _, what := range []string{"another value", "a tombstone", "a key too many"} {
		t.Run(what, func(t *testing.T) {
			var victim *Node
			found := false
			_, _ = Run(Config{Seed: 77, PinRandom: func(s uint64) { cryptotest.SetGlobalRandom(t, s) }, GC: &GCConfig{}, Nodes: 3, Bootstrap: new(bool), Ignore: func(error) bool { return true }, Scenario: func(s *Scenario) {
				id := shard.ID(2)
				s.When(func() bool {
					l := s.Leader(id)
					if l == nil {
						return false
					}
					victim = s.run.cluster.nodes[0]
					if victim == l {
						victim = s.run.cluster.nodes[1]
					}
					key, v, ok := s.someVersion(victim, id)
					if !ok {
						return false
					}
					b := victim.engine.NewBatch()
					plant[what](b, key, v)
					if err := victim.engine.Commit(b); err != nil {
						t.Error(err)
					}
					l.store().CheckConsistency(id, func(uint64, error) {}) // a random one may not come in time
					return true
				}, func() {
					s.When(func() bool {
						r, here := s.replica(victim, id)
						return here && r.Differs()
					}, func() {
						found = true
						for _, n := range s.run.cluster.nodes {
							if r, here := s.replica(n, id); here && n != victim && (r.Differs() || r.LastCheck().State == replica.CheckDiffers) {
								t.Errorf("%s: %+v", n.Name, r.LastCheck())
							}
							// The cluster's status needs no other follower.
							reported := slices.ContainsFunc(n.node.Report(node.ReportQuery{Replicas: true, LeadingOnly: true}).Replicas,
								func(r *pb.ReplicaInfo) bool { return r.Shard == uint64(id) })
							if leader := s.Leader(id); leader != nil && reported != (n == victim || n == leader) {
								t.Errorf("%s: the replica is reported: %v", n.Name, reported)
							}
						}
					})
				})
			}})
			if !found {
				t.Error("it was not found")
			}
		})
	}
}

// someVersion returns a key of a shard and its newest version on a node.
func (s *Scenario) someVersion(n *Node, id shard.ID) (key []byte, newest storage.Version, ok bool) {
	r, here := s.replica(n, id)
	if !here {
		return nil, newest, false
	}
	state, _ := r.State()
	v := n.engine.NewView()
	defer v.Close()
	rows, _, err := v.Scan(storage.ScanOptions{Span: state.Descriptor.Span, At: shard.MaxRevision, RowsMax: 1})
	if err != nil || len(rows) == 0 {
		return nil, newest, false
	}
	versions, err := v.Versions(rows[0].Key, 1)
	if err != nil || len(versions) == 0 || versions[0].Header.Marker { // a marker has no value of its own
		return nil, newest, false
	}
	return rows[0].Key, versions[0], true
}
