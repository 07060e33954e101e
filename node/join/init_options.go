package join

import (
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/meta"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/node/standbykeeper"
)

// InitOptions describes a new cluster.
type InitOptions struct {
	Shards   int                    // that divide the keys at first
	Version  clusterversion.Version // 0: the newest that all nodes of --join support
	Replicas int                    // the setting placement.replicas; 0: it gets no value
	Standby  bool                   // the cluster serves nothing until it is promoted

	voters int            // that each shard needs before clients are served (node.Founding); 0: one
	roster catalog.Roster // of a cluster that etcd's flags found
}

// replicasOfLongList is the number of replicas if at least that many addresses found a cluster. Those who list five
// members of etcd expect that two may fail.
const replicasOfLongList = 5

// optionsOfList returns the options of a cluster that a list of addresses founds by itself.
func optionsOfList(addresses int) InitOptions {
	if addresses >= replicasOfLongList {
		return InitOptions{Shards: 1, Replicas: replicasOfLongList, voters: replicasOfLongList}
	}
	return InitOptions{Shards: 1, voters: meta.ReplicationFactor}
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
