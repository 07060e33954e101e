package raftgroup

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kiloraft/kiloraft/storage"
)

// plainMessage is a raftpb.Message whose numbers can be written as literals.
type plainMessage struct {
	Type                                               raftpb.MessageType
	From, To, Term, LogTerm, Index, Commit, RejectHint uint64
	Reject                                             bool
	Context                                            []byte
	Entries                                            []*raftpb.Entry
	Snapshot                                           *raftpb.Snapshot
}

func (p plainMessage) pb() *raftpb.Message {
	m := newMessage(messageFields{p.Type, p.Reject, p.From, p.To, p.Term, p.LogTerm, p.Index, p.Commit, p.RejectHint})
	m.Context, m.Entries, m.Snapshot = p.Context, p.Entries, p.Snapshot
	return m
}

// plainEntry is the same for a raftpb.Entry.
type plainEntry struct {
	Type        raftpb.EntryType
	Term, Index uint64
	Data        []byte
}

func (p plainEntry) pb() *raftpb.Entry { return storage.NewEntry(p.Type, p.Term, p.Index, p.Data) }
