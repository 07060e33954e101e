package raftgroup

import "go.etcd.io/raft/v3/raftpb"

// The numbers in raft's messages and entries are pointers. raft keeps the pointers that it is given: an answer points to
// the sender's ID in the request, and its log, its messages and storage.Log share their entries.
//
// Invariant: a message or an entry that raft has got never changes, and so its memory is not used for another one. A
// message of a Ready belongs to the group, which may let one of its fields point elsewhere, but writes through none.

// messageFields are the numbers of a message.
type messageFields struct {
	kind                               raftpb.MessageType
	reject                             bool
	from, to, term                     uint64
	logTerm, index, commit, rejectHint uint64
}

// newMessage returns a message. It takes one allocation, and not one for each field.
func newMessage(fields messageFields) *raftpb.Message {
	memory := &struct {
		raftpb.Message
		fields messageFields
	}{fields: fields}
	m, f := &memory.Message, &memory.fields
	m.Type, m.Reject, m.From, m.To, m.Term = &f.kind, &f.reject, &f.from, &f.to, &f.term
	m.LogTerm, m.Index, m.Commit, m.RejectHint = &f.logTerm, &f.index, &f.commit, &f.rejectHint
	return m
}
