package api

import (
	"github.com/kiloraft/kiloraft/access/limits"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
)

// FromLimit returns the message of a limit.
func FromLimit(l limits.Limit) *pb.Limit {
	return &pb.Limit{Prefix: []byte(l.Prefix), User: l.User, Keys: l.Keys, Bytes: l.Bytes, Rate: l.Rate}
}

// ToLimit returns the limit of a message, which may be nil. It checks nothing.
func ToLimit(m *pb.Limit) limits.Limit {
	return limits.Limit{Target: limits.Target{Prefix: string(m.GetPrefix()), User: m.GetUser()}, Keys: m.GetKeys(), Bytes: m.GetBytes(), Rate: m.GetRate()}
}
