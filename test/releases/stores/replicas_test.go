//go:build releases

package stores

import (
	"flag"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/replica/machine"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
	"github.com/kiloraft/kiloraft/storage/format1"
	"github.com/kiloraft/kiloraft/test/internal/subprocess"
	"github.com/kiloraft/kiloraft/test/releases/history"
	"github.com/kiloraft/kiloraft/test/releases/releasetest"
)

var seeds = flag.Int("seeds", 4, "logs that TestConvertedReplicasStayEqual makes up")

const logEntries = 120

// writeReplicas returns a folder with a store of f564b88 for each number of applied entries.
func writeReplicas(t *testing.T, seed int, applied ...string) string {
	t.Helper()
	dir := t.TempDir()
	args := append([]string{dir, strconv.Itoa(seed), strconv.Itoa(logEntries)}, applied...)
	if out, err := subprocess.Command(t.Context(), releasetest.Program(t, history.ReleaseF564b88, "testdata/replicas"), args...).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return dir
}

// It makes no difference which part of a log f564b88 has applied, and which part today's state machine applies.
func TestConvertedReplicasStayEqual(t *testing.T) {
	t.Parallel()
	applied := []string{strconv.Itoa(logEntries), "117", "110", "95", "60", "0"}
	for seed := range *seeds {
		dir, want := writeReplicas(t, seed, applied...), ""
		for i, n := range applied {
			if got := convertAndCatchUp(t, filepath.Join(dir, n)); i == 0 {
				want = got
			} else if got != want {
				t.Fatalf("seed %d: the replica that had applied %s entries ends with\n%s\nand the one that had applied all with\n%s", seed, n, got, want)
			}
		}
	}
}

// convertAndCatchUp returns all that a consistency check would compare.
func convertAndCatchUp(t *testing.T, dir string) string {
	check := func(err error) {
		if t.Helper(); err != nil {
			t.Fatal(err)
		}
	}
	check(format1.Convert(t.Context(), format1.Config{Dir: dir}))
	e, err := storage.Open(storage.Config{Dir: dir, MemoryBytes: 16 << 20})
	check(err)
	defer func() { check(e.Close()) }()
	for _, id := range []shard.ID{shard.MetaID, shard.MetaID + 1} {
		check(applyLog(e, id))
	}
	replicas, err := e.Replicas()
	check(err)
	snapshot := e.NewSnapshot()
	defer snapshot.Close()
	var text strings.Builder
	for _, r := range replicas {
		s, _, err := e.ReplicaState(r.Shard)
		check(err)
		digest := snapshot.NewDigest(storage.DigestOptions{Span: s.Descriptor.Span, UpTo: shard.MaxRevision, GCThreshold: s.GCThreshold})
		_, _, err = digest.Part(1 << 30)
		check(err)
		s.Applied, s.AppliedTerm = 0, 0 // entries without operations are skipped
		fmt.Fprintf(&text, "%+v: %d versions, %.8x\n", s, digest.Versions, digest.Sum(nil))
	}
	return text.String()
}

// applyLog applies the rest of a replica's log, in one turn.
func applyLog(e *storage.Engine, id shard.ID) error {
	state, _, err := e.ReplicaState(id)
	if err != nil {
		return err
	}
	log, err := e.OpenLog(id, 1)
	if err != nil {
		return err
	}
	defer log.Release()
	m, b := machine.New(&state, func() machine.Reader { return e.NewView() }), e.NewBatch()
	at := raftgroup.Position{Index: state.Applied + logEntries + 1, Term: state.AppliedTerm}
	err = raftgroup.WalkLog(log, state.Applied, func(index uint64, op []byte) error {
		result, err := m.Apply(b, raftgroup.Position{Index: index, Term: at.Term}, op)
		if result.Child != nil {
			b.PutChildReplica(1, result.Child)
		}
		return err
	}, nil)
	if err == nil {
		err = m.EndApply(b, at)
	}
	if err != nil {
		return err
	}
	return e.Commit(b)
}
