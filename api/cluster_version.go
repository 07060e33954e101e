package api

import (
	"context"
	"fmt"
	"strconv"

	"google.golang.org/grpc/metadata"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard"
)

// versionKey is the gRPC metadata of a client stream that has the client's newest cluster version.
const versionKey = "kiloraft-cluster-version"

func withVersion(ctx context.Context) context.Context {
	return metadata.AppendToOutgoingContext(ctx, versionKey, strconv.Itoa(int(clusterversion.Newest)))
}

// ClientVersion returns the newest cluster version of the client that has opened a stream of operations.
// A client that names none is of version 1. Results, errors and notices on the stream must be encoded
// for that version, also after the cluster is finalized at a later one.
func ClientVersion(ctx context.Context) clusterversion.Version {
	var number uint64
	if values := metadata.ValueFromIncomingContext(ctx, versionKey); len(values) == 1 {
		number, _ = strconv.ParseUint(values[0], 10, 32) // what is no number names no version
	}
	return clusterversion.FromNumber(number)
}

// FromClusterVersions returns the message for a node's cluster versions.
func FromClusterVersions(s clusterversion.State) *kiloraftpb.ClusterVersions {
	return &kiloraftpb.ClusterVersions{Newest: uint32(s.Newest), Minimum: uint32(s.Minimum), Active: uint32(s.Active)}
}

// ToClusterVersions returns the versions in m. If m is nil they are all 1.
func ToClusterVersions(m *kiloraftpb.ClusterVersions) clusterversion.State {
	return clusterversion.State{Newest: ToClusterVersion(m.GetNewest()), Minimum: ToClusterVersion(m.GetMinimum()), Active: ToClusterVersion(m.GetActive())}
}

// ToClusterVersion returns the version in a field of a message. A field that is not set means version 1.
func ToClusterVersion(field uint32) clusterversion.Version {
	return clusterversion.FromNumber(uint64(field))
}

// CheckNodeVersion returns a shard.DeniedError if the answer is from a node whose binary is older than
// clusterversion.OldestClient. The active version of its cluster does not matter.
func CheckNodeVersion(r *kiloraftpb.InfoResponse) error {
	newest := ToClusterVersion(r.GetNewestClusterVersion())
	if newest >= clusterversion.OldestClient {
		return nil
	}
	return &shard.DeniedError{Reason: fmt.Sprintf("the node's binary supports cluster versions up to %s, and this "+
		"program needs %s; upgrade the nodes as docs/operating/upgrading.md describes, or use a program of the "+
		"node's release", newest.Describe(), clusterversion.OldestClient.Describe())}
}
