package raftgrouptest

import (
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// Tail is entries of one term that follow the last entry of a log.
type Tail struct {
	log     *storage.Log
	term    uint64
	next    uint64 // index
	entries []*raftpb.Entry
	err     error
}

// NewTail returns an empty tail behind a log's last entry.
func NewTail(log *storage.Log, term uint64) *Tail {
	last, err := log.LastIndex()
	return &Tail{log: log, term: term, next: last + 1, err: err}
}

func (t *Tail) add(kind raftpb.EntryType, data []byte) {
	t.entries = append(t.entries, storage.NewEntry(kind, t.term, t.next, data))
	t.next++
}

// Operations adds an entry with operations. Without any it is the first entry of a leader.
func (t *Tail) Operations(ops ...[]byte) {
	var data []byte
	if len(ops) > 0 {
		data = append(data, 1) // the entry's format
	}
	for _, op := range ops {
		data = codec.AppendBytes(data, op)
	}
	t.add(raftpb.EntryNormal, data)
}

// Membership adds the entry of a membership change.
func (t *Tail) Membership(m *shard.MembershipChange) {
	cc := &raftpb.ConfChangeV2{Context: shard.AppendMembershipChange(nil, m)}
	data, err := proto.Marshal(cc)
	if err != nil && t.err == nil {
		t.err = err
	}
	t.add(raftpb.EntryConfChangeV2, data)
}

// Stage stages the entries in b, and that the log is known to be committed up to commit.
func (t *Tail) Stage(b *storage.Batch, commit uint64) error {
	if len(t.entries) > 0 {
		t.log.Append(b, t.entries)
	}
	t.log.SetHardState(b, storage.HardState{Term: t.term, Commit: commit})
	return t.err
}
