package raftgroup

// This file has the names of release f564b88.

import "github.com/kiloraft/kiloraft/shard"

// Deprecated: use RunOnTurn.
func (g *Group) Turn(run func(), abandoned func(error)) { g.RunOnTurn(run, abandoned) }

// Deprecated: use SendDatagram.
func (h *Host) Note(node shard.NodeID, datagram []byte) bool {
	return h.SendDatagram(node, datagram)
}

// Deprecated: use Acknowledgement.
type Promise = Acknowledgement

// Deprecated: use Acknowledgements.
func Promises(frame []byte, each func(Acknowledgement)) error {
	return Acknowledgements(frame, each)
}

// Deprecated: use ReadRequest.
type Read = ReadRequest
