package storage

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

var update = flag.Bool("update", false, "write the golden files anew: only for a new format")

// goldenState returns a state with a value in every field.
func goldenState() *ReplicaState {
	s := testState(300, userSpan("a", "m\x00"))
	s.Applied, s.AppliedTerm, s.LastRevision, s.GCThreshold, s.Versions, s.Bytes = 1000, 7, 123456, 1<<40, 55, 1<<33
	s.Descriptor.Replicas[1].Role = shard.Incoming
	s.Fence = shard.AttemptID{Counter: 300, Node: 4, Incarnation: 5}
	return s
}

var goldenCluster = shard.ClusterID{0xde, 0xad, 0xbe, 0xef, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15}

// goldenRecords returns keys and values of all kinds of records.
func goldenRecords() []struct {
	name       string
	key, value []byte
} {
	version := func(h VersionHeader, value string) []byte {
		b := make([]byte, versionHeaderLen(h))
		return append(b[:putVersionHeader(b, h)], value...)
	}
	attempt := shard.AttemptID{Counter: 300, Node: 4, Incarnation: 5}
	entry := func(e *raftpb.Entry) []byte {
		b := make([]byte, entryLen(e))
		putEntry(b, e)
		return b
	}
	return []struct {
		name       string
		key, value []byte
	}{
		{"format_file_creating", nil, []byte(formatFile{storeCreating, clusterversion.V1}.text())},
		{"format_file_ready", nil, []byte(formatFile{storeReady, clusterversion.V1}.text())},
		{"v2_format_file", nil, []byte(formatFile{storeReady, clusterversion.V2}.text())},
		{"v2_active_version", activeVersionKey(), appendActiveVersion(nil, clusterversion.V2)},
		{"v3_lineage", lineageKey(), appendLineage(nil, Lineage{{Incarnation: 2, Nonce: 1 << 63, Position: 300}, {Incarnation: 3, Nonce: 7, Position: 1 << 40}})},
		{"v3_mark", markKey(300), appendMark(nil, Mark{Incarnation: 2, Nonce: 1 << 63, Position: 300})},
		{"identity", identityKey(), appendIdentity(nil, Identity{Cluster: goldenCluster, Node: 300, Incarnation: 2})},
		{"address", addressKey(300), appendAddress(nil, NodeAddress{Address: "node.example:7400", Incarnation: 300})},
		{"support", supportKey(), appendSupportDuration(nil, 2*time.Second)},
		{"state", recordKey(300, stateRecord), appendReplicaState(nil, goldenState())},
		{"part", transactionKey(300, partRecords, attempt), shard.AppendPart([]byte{recordFormat}, &shard.Part{Last: 300, Held: true, Prepare: shard.Command{Kind: shard.KindPrepare,
			Then:        []shard.BatchOp{{Kind: shard.KindPut, Key: userKey("k"), Value: []byte("value")}},
			Transaction: &shard.Transaction{Attempt: attempt, Age: attempt, Anchor: userKey("a"), Op: shard.OpID{Session: 1, Sequence: 300}}}})},
		{"decision", transactionKey(300, decisionRecords, attempt), shard.AppendDecision([]byte{recordFormat}, &shard.Decision{Attempt: attempt, Revision: 300, Held: true, Parts: [][]byte{userKey("k")}})},
		{"vote", recordKey(300, voteRecord), appendVote(nil, voteState{Replica: 4, Term: 500, Vote: 3})},
		{"child", recordKey(300, childRecord), appendChildRecord(nil, 4)},
		{"commit", recordKey(300, commitRecord), appendCommit(nil, commitState{Replica: 4, Commit: 1000})},
		{"tombstone", recordKey(300, tombstoneRecord), appendTombstone(nil, Tombstone{NextReplica: 5})},
		{"anchor", logKey(300, 10), appendAnchor(nil, 1)},
		{"entry_normal", logKey(300, 1001), entry(&raftpb.Entry{Index: new(uint64(1001)), Term: new(uint64(500)), Data: []byte("operation")})},
		{"entry_conf_change", logKey(300, 1002), entry(&raftpb.Entry{Index: new(uint64(1002)), Term: new(uint64(500)), Type: raftpb.EntryConfChange.Enum(), Data: []byte("cc")})},
		{"entry_conf_change_v2", logKey(300, 1003), entry(&raftpb.Entry{Index: new(uint64(1003)), Term: new(uint64(500)), Type: raftpb.EntryConfChangeV2.Enum()})},
		{"version", appendVersionKey(nil, userKey("key\x00"), 123456),
			version(VersionHeader{Op: shard.OpID{Session: 0x0102030405060708, Sequence: 300}, KeyMeta: shard.KeyMeta{CreateRevision: 123000, Version: 7}}, "value")},
		{"version_leased", appendVersionKey(nil, userKey("key"), 123456),
			version(VersionHeader{Op: shard.OpID{Session: 1, Sequence: 1}, KeyMeta: shard.KeyMeta{CreateRevision: 123456, Version: 1, Lease: shard.MaxLeaseID}}, "value")},
		{"version_tombstone_of_value", appendVersionKey(nil, userKey("key"), 123456),
			version(VersionHeader{Op: shard.OpID{Session: 1, Sequence: 1}, Tombstone: true, KeyMeta: shard.KeyMeta{Version: 1}}, "")},
		{"version_tombstone", appendVersionKey(nil, userKey("key"), shard.MaxRevision),
			version(VersionHeader{Op: shard.OpID{Session: 1, Sequence: 1}, Tombstone: true}, "")},
		{"version_marker", appendVersionKey(nil, userKey("key"), 123456),
			version(VersionHeader{Op: shard.OpID{Session: 1, Sequence: 300}, Marker: true, ValueRevision: 123000}, "")},
		{"version_tombstone_marker", appendVersionKey(nil, userKey("key"), 123456),
			version(VersionHeader{Op: shard.OpID{Session: 1, Sequence: 300}, Tombstone: true, Marker: true}, "")},
		{"unversioned", appendDataKey(nil, []byte{shard.SystemKeyspace, 'k'}), []byte("\x01value")},
	}
}

// The golden files pin the bytes on disk: existing stores must stay readable.
func TestGoldenRecords(t *testing.T) {
	for _, r := range goldenRecords() {
		goldentest.CheckFile(t, r.name, fmt.Sprintf("key   %x\nvalue %x\n", r.key, r.value), *update)
	}
}

func TestGoldenChunks(t *testing.T) {
	e := open(t, Config{})
	commit(t, e, func(b *Batch) {
		b.PutInitialReplica(1, testState(5, userSpan("a", "b")))
		b.PutVersion(userKey("a1"), 3, VersionHeader{Op: shard.OpID{Session: 9, Sequence: 1}}, []byte("new"))
		b.PutVersion(userKey("a1"), 2, VersionHeader{Op: shard.OpID{Session: 9, Sequence: 0}, Tombstone: true}, nil)
		b.PutVersion(userKey("c"), 2, VersionHeader{}, []byte("outside"))
	})
	var text strings.Builder
	for _, chunk := range export(t, e, 5) {
		fmt.Fprintf(&text, "%x\n", chunk)
	}
	goldentest.CheckFile(t, "chunks", text.String(), *update)
}

func TestRecordsReadBack(t *testing.T) {
	state := goldenState()
	if got, _, err := decodeReplicaState(appendReplicaState(nil, state)); err != nil || !reflect.DeepEqual(&got, state) {
		t.Errorf("state %+v, %v", got, err)
	}
	id := Identity{Cluster: goldenCluster, Node: 300, Incarnation: 2}
	if got, err := decodeIdentity(appendIdentity(nil, id)); err != nil || got != id {
		t.Errorf("identity %+v, %v", got, err)
	}
	h := VersionHeader{Op: shard.OpID{Session: 1 << 63, Sequence: 1 << 63}, KeyMeta: shard.KeyMeta{CreateRevision: shard.MaxRevision, Version: 1 << 63, Lease: shard.MaxLeaseID}}
	b := make([]byte, versionHeaderLen(h))
	b = append(b[:putVersionHeader(b, h)], "value"...)
	if got, value, err := decodeVersion(b); err != nil || got != h || string(value) != "value" || !versionHasLease(b) {
		t.Errorf("version %+v %q, %v", got, value, err)
	}
	h.Marker, h.ValueRevision, h.KeyMeta = true, shard.MaxRevision, shard.KeyMeta{}
	b = make([]byte, versionHeaderLen(h))
	b = b[:putVersionHeader(b, h)]
	if got, value, err := decodeVersion(b); err != nil || got != h || len(value) != 0 || versionHasLease(b) {
		t.Errorf("version %+v %q, %v", got, value, err)
	}
	if got, _, err := decodeVersion(append(b, 'v')); !errors.Is(err, shard.ErrMalformed) {
		t.Errorf("a marker with a value: %+v, %v", got, err)
	}
	none := append(bytes.Clone(b[:versionHeaderLen(VersionHeader{Op: h.Op, Tombstone: true})]), 0)
	if got, _, err := decodeVersion(none); !errors.Is(err, shard.ErrMalformed) {
		t.Errorf("a marker that refers to revision 0: %+v, %v", got, err)
	}
}

func TestAddressBook(t *testing.T) {
	e := open(t, Config{})
	commit(t, e, func(b *Batch) {
		b.PutIdentity(Identity{Node: 1})
		b.PutAddress(1, NodeAddress{Address: "a:1"})
		b.PutAddress(1<<64-1, NodeAddress{Address: "b:2", Incarnation: 7})
		b.PutAddress(2, NodeAddress{Address: "c:3"})
		b.PutInitialReplica(1, testState(5, shard.UserSpan()))
	})
	commit(t, e, func(b *Batch) { b.PutAddress(2, NodeAddress{}) })
	book, err := e.AddressBook()
	if want := map[shard.NodeID]NodeAddress{1: {Address: "a:1"}, 1<<64 - 1: {Address: "b:2", Incarnation: 7}}; err != nil || !reflect.DeepEqual(book, want) {
		t.Errorf("the address book is %v, %v", book, err)
	}
}

func TestReplicas(t *testing.T) {
	e := open(t, Config{})
	if found, err := e.Replicas(); err != nil || len(found) != 0 {
		t.Fatalf("an empty store has replicas %v, %v", found, err)
	}
	if _, found, err := e.Identity(); err != nil || found {
		t.Fatalf("an empty store has an identity: %t, %v", found, err)
	}
	commit(t, e, func(b *Batch) {
		b.PutInitialReplica(1, testState(1, shard.SystemSpan()))
		b.PutInitialReplica(4, testState(1<<40, userSpan("", "m")))
		b.PutTombstone(5, Tombstone{NextReplica: 9})
	})
	for _, id := range []shard.ID{2, 300} { // have voted, and have no state
		l := openLog(t, e, id, 7)
		commit(t, e, func(b *Batch) { l.SetHardState(b, HardState{Term: 3, Vote: 2}) })
	}
	found, err := e.Replicas()
	want := []ReplicaRecord{{1, 1, true}, {2, 7, false}, {300, 7, false}, {1 << 40, 4, true}}
	if err != nil || !reflect.DeepEqual(found, want) {
		t.Errorf("replicas %v, want %v, %v", found, want, err)
	}
	if s, found, err := e.Tombstone(5); err != nil || !found || s.NextReplica != 9 {
		t.Errorf("tombstone %v, %t, %v", s, found, err)
	}
	s, ok, err := e.ReplicaState(1 << 40)
	if err != nil || !ok || !reflect.DeepEqual(&s, testState(1<<40, userSpan("", "m"))) {
		t.Errorf("state %+v, %t, %v", s, ok, err)
	}
	// A state without a vote or child record has no replica ID.
	commit(t, e, func(b *Batch) { b.PutReplicaState(50, testState(50, userSpan("x", "y"))) })
	if _, err := e.Replicas(); !errors.Is(err, shard.ErrMalformed) {
		t.Errorf("a state without term and vote: %v", err)
	}
}

// fuzzDecoder decodes arbitrary bytes. They are refused, or encode writes the decoded
// record so that it is decoded to the same.
func fuzzDecoder[T any](f *testing.F, decode func([]byte) (T, error), encode func([]byte, T) []byte, seeds ...[]byte) {
	for _, seed := range seeds {
		f.Add(seed)
		f.Add(seed[:len(seed)/2])
		f.Add(append(bytes.Clone(seed), 0))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		record, err := decode(b)
		if err != nil {
			if !errors.Is(err, shard.ErrMalformed) {
				t.Fatalf("error %v does not wrap ErrMalformed", err)
			}
			return
		}
		again, err := decode(encode(nil, record))
		if err != nil || !reflect.DeepEqual(again, record) {
			t.Fatalf("%x is read as %+v and then as %+v, %v", b, record, again, err)
		}
	})
}

func FuzzDecodeLineage(f *testing.F) {
	fuzzDecoder(f, decodeLineage, appendLineage, golden("v3_lineage"))
}

func FuzzDecodeMark(f *testing.F) { fuzzDecoder(f, decodeMark, appendMark, golden("v3_mark")) }

func golden(name string) []byte {
	for _, r := range goldenRecords() {
		if r.name == name {
			return r.value
		}
	}
	panic(name)
}

func FuzzIdentity(f *testing.F) {
	fuzzDecoder(f, decodeIdentity, appendIdentity, golden("identity"))
}

func FuzzAddress(f *testing.F) {
	fuzzDecoder(f, decodeAddress, appendAddress, golden("address"))
}

func FuzzSupportDuration(f *testing.F) {
	fuzzDecoder(f, decodeSupportDuration, appendSupportDuration, golden("support"))
}

func FuzzReplicaState(f *testing.F) {
	f.Add(appendReplicaState(nil, new(stateOfStandby())))
	fuzzDecoder(f, func(b []byte) (ReplicaState, error) {
		s, counts, err := decodeReplicaState(b)
		if err == nil && counts != (transactionCounts{}) { // their records are missing
			return ReplicaState{}, shard.ErrMalformed
		}
		return s, err
	}, func(b []byte, s ReplicaState) []byte { return appendReplicaState(b, &s) }, golden("state"))
}

func FuzzTransactionRecord(f *testing.F) {
	state := testState(testShard, userSpan("a", "b"))
	addTransactions(open(f, Config{}).NewBatch(), state, 300, 10)
	var seeds [][]byte
	for _, r := range state.transactionRecords() {
		seeds = append(seeds, append([]byte{r.key[recordKeyLen-2]}, r.value...))
	}
	fuzzDecoder(f, func(b []byte) (s ReplicaState, err error) {
		if len(b) == 0 {
			return s, shard.ErrMalformed
		}
		return s, s.addTransactionRecord(recordKind(b[0]), b[1:])
	}, func(_ []byte, s ReplicaState) []byte {
		r := s.transactionRecords()[0]
		return append([]byte{r.key[recordKeyLen-2]}, r.value...)
	}, seeds...)
}

func FuzzVote(f *testing.F) { fuzzDecoder(f, decodeVote, appendVote, golden("vote")) }

func FuzzChildRecord(f *testing.F) {
	fuzzDecoder(f, decodeChildRecord, appendChildRecord, golden("child"))
}

func FuzzCommit(f *testing.F) { fuzzDecoder(f, decodeCommit, appendCommit, golden("commit")) }

func FuzzTombstone(f *testing.F) {
	fuzzDecoder(f, decodeTombstone, appendTombstone, golden("tombstone"), appendTombstone(nil, Tombstone{NextReplica: 5, Merged: true}))
}

func FuzzEntry(f *testing.F) {
	fuzzDecoder(f, decodeEntry, func(b []byte, r entryRecord) []byte {
		if r.kind == entryAnchor {
			return appendAnchor(b, r.term)
		}
		e := r.entry(1)
		b = make([]byte, entryLen(e))
		putEntry(b, e)
		return b
	}, golden("anchor"), golden("entry_normal"), golden("entry_conf_change"), golden("entry_conf_change_v2"))
}

type fuzzedVersion struct {
	h     VersionHeader
	value string
}

func FuzzVersion(f *testing.F) {
	fuzzDecoder(f, func(b []byte) (fuzzedVersion, error) {
		h, value, err := decodeVersion(b)
		return fuzzedVersion{h, string(value)}, err
	}, func(_ []byte, v fuzzedVersion) []byte {
		b := make([]byte, versionHeaderLen(v.h))
		return append(b[:putVersionHeader(b, v.h)], v.value...)
	}, golden("version"), golden("version_tombstone"), golden("version_marker"), golden("version_tombstone_marker"),
		keptLeaseRecord())
}

func FuzzUnversioned(f *testing.F) {
	fuzzDecoder(f, decodeUnversioned, func(b, v []byte) []byte { return append(append(b, recordFormat), v...) }, golden("unversioned"))
}

func FuzzTotals(f *testing.F) {
	fuzzDecoder(f, decodeTotals, appendTotals, appendTotals(nil, totals{300, 1 << 40, 7}))
}

func FuzzActiveVersion(f *testing.F) {
	fuzzDecoder(f, decodeActiveVersion, appendActiveVersion, appendActiveVersion(nil, clusterversion.V2))
}

func FuzzFormatFile(f *testing.F) {
	f.Add(formatFile{storeReady, clusterversion.V1}.text())
	f.Add(formatFile{storeCreating, clusterversion.V1}.text())
	f.Add("kiloraft store, format 99, x")
	f.Fuzz(func(t *testing.T, text string) {
		content, err := parseFormatFile(text, clusterversion.Newest)
		if err == nil && text != content.text() {
			t.Fatalf("%q is read as %v", text, content)
		}
		if err != nil && !errors.Is(err, ErrForeign) && !errors.Is(err, ErrNewer) && !errors.Is(err, ErrOlder) && !errors.Is(err, ErrDamaged) {
			t.Fatal(err)
		}
	})
}
