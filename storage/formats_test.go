package storage

import (
	"fmt"
	"testing"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

// The samples here are those that records_test.go lacks.

// stageGoldenVersions stages every kind of version, above and below the revisions 10 and 20.
func stageGoldenVersions(b *Batch) {
	op := shard.OpID{Session: 9, Sequence: 300}
	value := VersionHeader{Op: op, KeyMeta: shard.KeyMeta{CreateRevision: 2, Version: 3}}
	leased := VersionHeader{Op: op, KeyMeta: shard.KeyMeta{CreateRevision: 11, Version: 1, Lease: 301}}
	b.PutVersion(userKey("a"), 4, value, []byte("shadowed"))
	b.PutVersion(userKey("a"), 5, value, []byte("visible"))
	b.PutVersion(userKey("a"), 6, VersionHeader{Op: op, Marker: true, ValueRevision: 5}, nil)
	b.PutVersion(userKey("a"), 12, VersionHeader{Op: op, Marker: true, ValueRevision: 5}, nil)
	b.PutVersion(userKey("a"), 21, value, []byte("later"))
	b.PutVersion(userKey("b"), 7, value, []byte("deleted"))
	b.PutVersion(userKey("b"), 10, VersionHeader{Op: op, Tombstone: true, KeyMeta: shard.KeyMeta{Version: 1}}, nil)
	b.PutVersion(userKey("b\x00"), 11, leased, []byte("leased"))
	b.PutVersion(userKey("b\x00"), 20, VersionHeader{Op: op, Tombstone: true}, nil)
}

// Replicas compare digests across binaries.
func TestFormatOfDigests(t *testing.T) {
	e := open(t, Config{})
	commit(t, e, func(b *Batch) {
		stageGoldenVersions(b)
		b.PutUnversioned([]byte("\x01key"), []byte("value"))
		b.PutUnversioned([]byte("\x01empty"), nil)
	})
	s := goldentest.NewSamples(t, "v1_digests", *update)
	add := func(name string, o DigestOptions) {
		sum, versions := digestOf(t, e, o, 1<<20)
		s.Text(name, "%x of %d versions", sum, versions)
	}
	add("all versions", DigestOptions{Span: shard.UserSpan(), UpTo: shard.MaxRevision})
	add("up to revision 20, with GC threshold 10", DigestOptions{Span: shard.UserSpan(), UpTo: 20, GCThreshold: 10})
	add("no keys", DigestOptions{Span: userSpan("x", "y"), UpTo: 20})
	add("system keyspace", DigestOptions{Span: shard.SystemSpan()})
	s.Check()
}

// The dump has every key that these writes leave in Pebble, so it also shows an index that is added to them.
func TestFormatOfStoredReplica(t *testing.T) {
	e := open(t, Config{InitialVersion: v1})
	commit(t, e, func(b *Batch) {
		state := testState(5, userSpan("a", "c"))
		addTransactions(b, state, 300, 3)
		b.PutInitialReplica(1, state)
		stageGoldenVersions(b)
	})
	s := goldentest.NewSamples(t, "v1_stored_replica", *update)
	it, err := e.db.NewIter(nil)
	if err != nil {
		t.Fatal(err)
	}
	for ok := it.First(); ok; ok = it.Next() {
		s.Bytes(fmt.Sprintf("key %x", it.Key()), it.Value())
	}
	if err := it.Close(); err != nil {
		t.Fatal(err)
	}
	s.Bytes("key in the lease index that a snapshot has brought", leaseEntry{shard.LeasedKey{Lease: 301, Key: userKey("b")}, 11 | importedBit}.key())
	for _, chunk := range export(t, e, 5) {
		s.Bytes("chunk of its snapshot", chunk)
	}
	s.Check()
}

func TestFormatOfStoreFiles(t *testing.T) {
	s := goldentest.NewSamples(t, "v1_store_files", *update)
	s.Text("name of the format file", "%s", formatFileName)
	s.Text("name while it is written", "%s", formatFileTemp)
	s.Text("format file of a copy that is set aside", "%q", formatFile{storeSetAside, clusterversion.V1}.text())
	o := baseOptions()
	s.Text("Pebble's format", "%d", uint64(o.FormatMajorVersion))
	s.Text("Pebble's comparer", "%s", o.Comparer.Name)
	s.Text("Pebble's key schema", "%s", o.KeySchema)
	for _, collector := range o.BlockPropertyCollectors {
		s.Text("Pebble's block property", "%s", collector().Name())
	}
	for i := range o.Levels {
		s.Text(fmt.Sprintf("Pebble's compression and filter of level %d", i), "%s, %s", o.Levels[i].Compression().Name, o.Levels[i].FilterPolicy.Name())
	}
	s.Check()
}

func TestAcceptedRecords(t *testing.T) {
	cputest.Long(t)
	l := goldentest.NewList(t, "store_records", *update)
	// A binary ignores records that it does not know. After going back and forth they would be stale.
	l.Constants("declared byte of keys", "storeRecords")
	l.Constants("declared kind of a replica's record", "recordKind")

	record := func(name string, decode func([]byte) error) {
		l.Values(name+" of format", golden(name), 0, decode)
		l.Extension(name, golden(name), decode)
	}
	version := func(b []byte) error {
		_, _, err := decodeVersion(b)
		return err
	}
	record("identity", goldentest.ErrorOf(decodeIdentity))
	record("address", goldentest.ErrorOf(decodeAddress))
	record("support", goldentest.ErrorOf(decodeSupportDuration))
	record("vote", goldentest.ErrorOf(decodeVote))
	record("commit", goldentest.ErrorOf(decodeCommit))
	record("tombstone", goldentest.ErrorOf(decodeTombstone))
	record("child", goldentest.ErrorOf(decodeChildRecord))
	record("anchor", goldentest.ErrorOf(decodeEntry))
	record("unversioned", goldentest.ErrorOf(decodeUnversioned))
	record("version", version)
	record("state", func(b []byte) error {
		_, _, err := decodeReplicaState(b)
		return err
	})
	record("part", func(b []byte) error { return new(ReplicaState).addTransactionRecord(partRecords, b) })
	record("decision", func(b []byte) error { return new(ReplicaState).addTransactionRecord(decisionRecords, b) })
	l.Values("version with flags", golden("version"), 1, version)
	l.Values("log entry of kind", golden("anchor"), 2, goldentest.ErrorOf(decodeEntry))

	chunk := func(body []byte) error {
		b, _ := endChunk(body[:len(body):len(body)])
		_, _, _, _, err := decodeChunk(b)
		return err
	}
	l.Values("chunk of format", beginChunk(nil, chunkData, 1), 0, chunk)
	l.Values("chunk of kind", beginChunk(nil, chunkData, 1), 1, chunk)
	l.Extension("totals of a snapshot", appendTotals(nil, totals{}), goldentest.ErrorOf(decodeTotals))
	l.Check()
}
