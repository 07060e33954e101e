package router

// This file has the names of release f564b88.

import "github.com/kiloraft/kiloraft/shard"

// start returns the operation's start revision. A program of either release may have stored, restored or set only one of the two
// fields. Of two, the smaller is safe: with it the shard looks further back for earlier attempts.
func (o *Operation) start() shard.Revision {
	if o.StartRevision == 0 || o.Birth == 0 {
		return max(o.StartRevision, o.Birth)
	}
	return min(o.StartRevision, o.Birth)
}

// Entry is the former name of DirectoryRecord.
//
// Deprecated: use DirectoryRecord.
type Entry = DirectoryRecord

// Node is the former name of NodeRecord.
//
// Deprecated: use NodeRecord.
type Node = NodeRecord

// AppendEntry is the former name of AppendDirectoryRecord.
//
// Deprecated: use AppendDirectoryRecord.
func AppendEntry(b []byte, e *Entry) []byte { return AppendDirectoryRecord(b, e) }

// DecodeEntry is the former name of DecodeDirectoryRecord.
//
// Deprecated: use DecodeDirectoryRecord.
var DecodeEntry = DecodeDirectoryRecord

// AppendNode is the former name of AppendNodeRecord.
//
// Deprecated: use AppendNodeRecord.
func AppendNode(b []byte, n *Node) []byte { return AppendNodeRecord(b, n) }

// DecodeNode is the former name of DecodeNodeRecord.
//
// Deprecated: use DecodeNodeRecord.
var DecodeNode = DecodeNodeRecord

// DirectoryBefore is the former name of DirectorySpanBefore.
//
// Deprecated: use DirectorySpanBefore.
func DirectoryBefore(end []byte, inclusive bool) shard.Span {
	return DirectorySpanBefore(end, inclusive)
}

// DirectoryFrom is the former name of DirectorySpanFrom.
//
// Deprecated: use DirectorySpanFrom.
func DirectoryFrom(start []byte) shard.Span { return DirectorySpanFrom(start) }
