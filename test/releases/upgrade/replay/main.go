package main

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"slices"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

func main() {
	if len(os.Args) != 3 {
		fmt.Fprintln(os.Stderr, "usage: replay BASE RECORDED")
		os.Exit(2)
	}
	out := bufio.NewWriter(os.Stdout)
	if err := errors.Join(run(os.Args[1], os.Args[2], out), out.Flush()); err != nil {
		fmt.Fprintln(os.Stderr, "replay:", err)
		os.Exit(1)
	}
}

func run(baseDir, recordedDir string, out io.Writer) (err error) {
	base, err := storage.Open(storage.Config{Dir: baseDir})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, base.Close()) }()
	recorded, err := storage.Open(storage.Config{Dir: recordedDir})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, recorded.Close()) }()
	replicas, err := recorded.Replicas()
	if err != nil {
		return err
	}
	// A child has a higher ID than its parent, whose log creates it.
	slices.SortFunc(replicas, func(a, b storage.ReplicaRecord) int { return cmp.Compare(a.Shard, b.Shard) })
	for _, r := range replicas {
		if err := replayShard(base, recorded, r, out); err != nil {
			return fmt.Errorf("shard %d: %w", r.Shard, err)
		}
	}
	return nil
}

// replayShard applies the entries that the recording node has applied, and compares the outcome.
func replayShard(base, recorded *storage.Engine, r storage.ReplicaRecord, out io.Writer) error {
	first, err := stateOf(base, r.Shard)
	if err != nil {
		return err
	}
	last, err := stateOf(recorded, r.Shard)
	if err != nil {
		return err
	}
	log, err := recorded.OpenLog(r.Shard, r.Replica)
	if err != nil {
		return err
	}
	defer log.Release()
	a := newApplier(base, &first, log, last.Applied, out)
	if err := raftgroup.WalkLog(log, first.Applied, a.operation, a.membership); err != nil {
		return err
	}
	if err := a.endEntry(); err != nil {
		return err
	}
	got, err := digest(base, a.machine.State())
	if err != nil {
		return err
	}
	want, err := digest(recorded, &last)
	if err != nil {
		return err
	}
	if !bytes.Equal(got, want) {
		return fmt.Errorf("the replay ends with the digest %x and the state %+v; the recording node has %x and %+v", got, a.machine.State(), want, last)
	}
	_, err = fmt.Fprintf(out, "shard %d ends with digest %x\n", r.Shard, got)
	return err
}

func stateOf(e *storage.Engine, id shard.ID) (storage.ReplicaState, error) {
	s, found, err := e.ReplicaState(id)
	if err == nil && !found {
		err = errors.New("one of the stores has no replica of it")
	}
	return s, err
}

// digest covers the versions of a shard and its replicated state.
func digest(e *storage.Engine, s *storage.ReplicaState) ([]byte, error) {
	snapshot := e.NewSnapshot()
	d := snapshot.NewDigest(storage.DigestOptions{Span: s.Descriptor.Span, UpTo: s.LastRevision, GCThreshold: s.GCThreshold})
	_, _, err := d.Part(math.MaxInt)
	if err = errors.Join(err, snapshot.Close()); err != nil {
		return nil, err
	}
	return d.Sum(encodeState(s)), nil
}

// encodeState leaves out the applied position, which entries without operations advance.
func encodeState(s *storage.ReplicaState) []byte {
	b := fmt.Appendln(nil, uint64(s.LastRevision), uint64(s.GCThreshold), s.Versions, s.Bytes)
	b = shard.AppendAttemptID(shard.AppendDescriptor(b, &s.Descriptor), s.Fence)
	for _, p := range s.Parts {
		b = shard.AppendPart(b, p)
	}
	for _, d := range s.Decisions {
		b = shard.AppendDecision(b, d)
	}
	return b
}
