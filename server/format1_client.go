package server

import (
	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// Compiled Go clients of commit f564b88 cannot be served. This file tells them so.

// The frames of that commit's client streams. The handshakes have today's fields under other kinds. Requests, errors
// and the directory's records are encoded as today.
const (
	format1ServerHandshake = 1
	format1ClientHandshake = 2
	format1ResultHasRows   = 1 << 2
)

func isFormat1Handshake(frame []byte) bool {
	return len(frame) > 0 && frame[0] == format1ClientHandshake
}

// refuseFormat1Client answers every operation of a stream with api.ErrFormat1Client, until the stream ends.
//
// To end the stream would not do: such a client connects again until its caller's deadline, and reports
// only that. It also repeats a failed read of the directory. So it gets a directory with one shard, which
// this node leads, and sends the caller's operation here.
func refuseFormat1Client(s frameStream, info *nodeInfo) error {
	handshake := shard.AppendServerHandshake(nil, info.handshake())
	handshake[0] = format1ServerHandshake
	if err := s.Send(handshake, nil); err != nil {
		return err
	}
	for {
		frame, err := s.Receive(shard.FrameBytesMax)
		if err != nil {
			return err
		}
		responses := shard.BeginResponses(nil, 0)
		err = shard.DecodeRequests(frame, func(q shard.Request) {
			var c shard.Command
			switch {
			case len(responses) > frameBytesTarget: // these wait for their deadline, so that memory is bounded
			case shard.DecodeCommand(q.Command, &c) == nil && c.Kind == shard.KindScan && c.System():
				responses = appendFormat1Directory(responses, q.ID, info.node)
			default:
				responses = shard.AppendResponse(responses, &shard.Response{ID: q.ID, Err: api.ErrFormat1Client})
			}
		})
		if err == nil {
			err = s.Send(responses, nil)
		}
		if err != nil {
			return err
		}
	}
}

// appendFormat1Directory appends a response with one row: the record of a shard with all keys on a node.
func appendFormat1Directory(b []byte, request uint64, node shard.NodeID) []byte {
	record := router.DirectoryRecord{
		Descriptor: shard.Descriptor{ID: shard.MetaID + 1, Span: shard.UserSpan(), Epoch: shard.Epoch{Version: shard.FirstVersion, ConfVersion: 1},
			Replicas: []shard.Replica{{ID: 1, Node: node, Role: shard.Voter}}, NextReplica: 2},
		Leader: shard.LeaderHint{Replica: 1, Node: node, Term: 1},
	}
	const revision, rows = 0, 1
	b = shard.AppendError(codec.AppendUvarints(b, request), nil)
	b = codec.AppendUvarints(append(b, format1ResultHasRows), revision, rows)
	b = codec.AppendUvarints(codec.AppendBytes(b, router.DirectoryKey(record.Descriptor.Span.Start)), revision)
	return codec.AppendBytes(b, router.AppendDirectoryRecord(nil, &record))
}
