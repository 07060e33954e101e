package dropin

import (
	"fmt"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/internal/etcd/datadir"
)

// etcdStandbyVariable is what people write among etcd's variables. It also counts beside --config-file: a member that
// ignored it would serve an empty store.
const etcdStandbyVariable = "ETCD_STANDBY"

// readStandbyVariables sets --standby, unless the command line or the file has.
func (f *Flags) readStandbyVariables(variables map[string]string) error {
	for _, name := range []string{cli.EnvName("standby"), etcdStandbyVariable} {
		if value, ok := variables[name]; ok && !f.Given("standby") {
			if err := f.set(f.known["standby"], value); err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
		}
	}
	return nil
}

// standby configures --standby. It refuses etcd's data, because a takeover would serve that beside the source.
func (f *Flags) standby(n *Node) error {
	n.Config.Standby = f.On("standby")
	if n.Config.Standby && n.state == datadir.Etcd {
		return fmt.Errorf("--standby needs an empty data directory, and %s has etcd's data; give another --data-dir, "+
			"or leave --standby out to take that data over and serve it", n.dir)
	}
	return nil
}

// checkStandby says what --standby would do.
func (r *report) checkStandby(n *Node) {
	switch {
	case n.saved.Fulfilled:
		r.add("standby", "--standby changes nothing: %s has a cluster, which serves unless it is a standby", n.dir)
	case n.Config.Member.Existing:
		r.add("standby", "--standby changes nothing: the member joins a cluster, which serves unless it is a standby")
	default:
		r.add("standby", "a new cluster is a standby; all members of --initial-cluster need --standby")
	}
}
