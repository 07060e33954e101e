package dropin

import (
	"context"
	"fmt"
	"log/slog"
	"strings"

	"github.com/kiloraft/kiloraft/etcd/member"
	"github.com/kiloraft/kiloraft/migrate/etcdimport"
	"github.com/kiloraft/kiloraft/migrate/takeover"
)

// etcdFiles implements server.EtcdFiles.
type etcdFiles struct {
	*takeover.Files
	node *Node
}

// Fence first records that there is a store. So a directory that loses it is refused, and never served empty.
func (e etcdFiles) Fence() error {
	if err := e.node.Fulfil(); err != nil {
		return err
	}
	return e.node.dir.Fence()
}

// takeOver makes the node a member of the cluster that etcd's files describe. The flags --initial-cluster* mean nothing
// then, as in etcd.
func (f *Flags) takeOver(ctx context.Context, n *Node, log *slog.Logger) (err error) {
	cfg := takeover.Config{Dir: n.dir, WALDir: f.Text("wal-dir"), MayRun: f.On("check"), Log: log,
		Alone: f.On("force-new-cluster")}
	if n.etcd, err = takeover.Open(ctx, cfg); err != nil {
		return err
	}
	files, own := n.etcd, n.etcd.OwnURLs()
	if files.HasV2Keys && !f.On("skip-v2-keys") {
		return fmt.Errorf("%w; migrate or delete them with etcd, or pass --skip-v2-keys to leave them behind",
			etcdimport.ErrV2Keys)
	}
	if !f.Given("initial-advertise-peer-urls") {
		n.intent.PeerURLs = strings.Join(own, ",")
	}
	alone := f.On("force-new-cluster") || len(files.Members) == 1
	n.intent.ListedURLs = ""
	if !alone { // etcd ignores the flag, which may be older than a `member update`
		n.intent.List(own)
	}
	n.intent.Cluster, n.intent.State, n.intent.Fulfilled = "", "existing", true // for the time after the fence
	m, err := f.member(n.intent)
	if err != nil {
		return err
	}
	m.Etcd, m.InitialCluster, m.Token, m.Existing = &files.EtcdData, files.Members, fmt.Sprint(files.Cluster), false
	if alone {
		m.InitialCluster, m.Etcd.Voters = []member.Peer{{Name: files.Self, URLs: m.PeerURLs}}, 1
	}
	n.Config.Member, n.Config.EtcdFiles = m, etcdFiles{files, n}
	return nil
}

// Close releases etcd's files, if there are any.
func (n *Node) Close() {
	if n.etcd != nil {
		n.etcd.Close()
	}
}
