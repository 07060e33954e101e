package node

import (
	"fmt"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/node/standbykeeper"
	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/placement/catalog"
	"github.com/kiloraft/kiloraft/shard"
)

// InitOptions describes a new cluster.
type InitOptions struct {
	Shards   int                    // that divide the keys at first
	Version  clusterversion.Version // 0: the newest that all nodes of --join support
	Replicas int                    // the setting placement.replicas; 0: it gets no value
	Standby  bool                   // the cluster serves nothing until it is promoted

	voters int            // that each shard needs before clients are served (Founding); 0: one
	roster catalog.Roster // of a cluster that etcd's flags found
}

// replicasOfLongList is the number of replicas if at least that many addresses found a cluster. Those who list five
// members of etcd expect that two may fail.
const replicasOfLongList = 5

// optionsOfList returns the options of a cluster that a list of addresses founds by itself.
func optionsOfList(addresses int, version clusterversion.Version) InitOptions {
	switch {
	case version < clusterversion.V8:
		return InitOptions{Shards: 1}
	case addresses >= replicasOfLongList:
		return InitOptions{Shards: 1, Replicas: replicasOfLongList, voters: replicasOfLongList}
	}
	return InitOptions{Shards: 1, voters: placement.ReplicationFactor}
}

// checkAt returns an InvalidError if a cluster version lacks what the options need.
func (o InitOptions) checkAt(version clusterversion.Version) error {
	if o.Standby && version < clusterversion.V9 {
		reason := fmt.Sprintf("needs cluster version 9, and this cluster would begin at %d", version)
		return &shard.InvalidError{Field: "a standby", Reason: reason}
	}
	if o.Replicas != 0 && version < clusterversion.V8 {
		reason := fmt.Sprintf("need cluster version 8, and this cluster would begin at %d", version)
		return &shard.InvalidError{Field: "replicas", Reason: reason}
	}
	return nil
}

// records returns the meta shard's records for the options, in a cluster that begins with the given user shards.
func (o InitOptions) records(shards int) (records []catalog.Record, err error) {
	if shards < o.Shards {
		records = append(records, catalog.InitialShardsRecord(o.Shards))
	}
	if o.Standby {
		records = append(records, catalog.Record{Key: standbykeeper.RecordKey(), Value: standbykeeper.FirstRecord()})
	}
	if o.voters > 0 {
		records = append(records, catalog.InitialVotersRecord(o.voters))
	}
	if o.roster != nil {
		records = append(records, o.roster.Records()...)
	}
	if o.Replicas == 0 {
		return records, nil
	}
	setting, err := catalog.ReplicasRecord(o.Replicas)
	return append(records, setting), err
}
