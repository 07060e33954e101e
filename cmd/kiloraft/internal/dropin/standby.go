package dropin

import (
	"fmt"

	"github.com/kiloraft/kiloraft/etcd/datadir"
)

// etcdStandbyVariable is what people write among etcd's variables. It also counts beside --config-file: a member that
// ignored it would serve an empty store.
const etcdStandbyVariable = "ETCD_STANDBY"

// standby configures --standby. It refuses etcd's data, because a takeover would serve that beside the source.
func (f *Flags) standby(n *Node) error {
	n.Config.Standby = f.On("standby")
	if n.Config.Standby && n.state == datadir.Etcd {
		return fmt.Errorf("--standby needs an empty data directory, but %s has etcd's data; set another --data-dir, "+
			"or remove --standby to take over that data and serve it", n.dir)
	}
	return nil
}

// checkStandby says what --standby would do.
func (r *report) checkStandby(n *Node) {
	switch {
	case n.saved.Fulfilled:
		r.add("standby", "--standby has no effect: %s belongs to an existing cluster, which keeps its role", n.dir)
	case n.Config.Member.Existing:
		r.add("standby", "--standby has no effect: the member is joining an existing cluster, which keeps its role")
	default:
		r.add("standby", "a new cluster will be a standby; set --standby on all members of --initial-cluster")
	}
}
