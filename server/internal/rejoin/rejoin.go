package rejoin

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"google.golang.org/grpc"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/etcd/datadir"
	"github.com/kiloraft/kiloraft/etcd/member"
	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/node"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

const (
	recordInterval = time.Second
	askTimeout     = 15 * time.Second
	restoreAdvice  = "restore a snapshot with `etcdutl snapshot restore`, or see `kiloraft debug accept-loss --help`"
)

var askBackoff = retry.Backoff{Min: 200 * time.Millisecond, Max: 5 * time.Second}

// RecordPeers keeps the directory's peers up to date, until ctx ends. It also restores the files beside the store.
func RecordPeers(ctx context.Context, dir datadir.Dir, n *node.Node, log *slog.Logger) {
	saved, _ := dir.Peers() // a damaged file is replaced
	keeper := datadir.NewKeeper(dir)
	for ready, ticks := n.Members().Ready(), time.Tick(recordInterval); ctx.Err() == nil; {
		peers := datadir.Peers{Cluster: n.Identity().Cluster.String()}
		for id, address := range n.Addresses() {
			if id != n.Identity().Node {
				peers.Addresses = append(peers.Addresses, address)
			}
		}
		slices.Sort(peers.Addresses)
		if !reflect.DeepEqual(peers, saved) {
			if err := dir.SavePeers(peers); err != nil {
				log.Warn("failed to save the addresses of the other members", "err", err)
			} else {
				saved = peers
			}
		}
		if files, err := keeper.Restore(); err != nil {
			log.Error("cannot recreate files that another program has deleted or emptied", "files", files, "err", err)
		} else if len(files) > 0 {
			log.Warn("recreated files that another program had deleted or emptied; exclude the data directory from "+
				"cleanup jobs", "files", files)
		}
		select {
		case <-ready:
			ready = nil
		case <-ticks:
		case <-ctx.Done():
		}
	}
}

// Joining returns the configuration for an empty store. That is m, unless the member has given up a store.
func Joining(m *member.Config) (*member.Config, error) {
	if m == nil || m.DataDir == "" || m.Etcd != nil {
		return m, nil
	}
	peers, err := datadir.Dir(m.DataDir).Peers()
	if err != nil || !peers.Rejoining {
		return m, err
	}
	joining := *m
	joining.Rejoins = peers.Cluster
	joining.Existing, joining.InitialCluster = true, []member.Peer{{Name: m.ListedName(), URLs: m.PeerURLs}}
	for _, address := range peers.Addresses {
		url := "https://" + address
		joining.InitialCluster = append(joining.InitialCluster, member.Peer{Name: url, URLs: []string{url}})
	}
	return &joining, nil
}

// IsRefusal reports whether a node has ended because its store must not serve.
func IsRefusal(err error) bool {
	return errors.Is(err, node.ErrOutdatedStore) || errors.Is(err, storage.ErrCondemned) ||
		errors.Is(err, storage.ErrDamaged) || errors.Is(err, member.ErrReplaced)
}

// Member is a member whose node has ended.
type Member struct {
	Dir     datadir.Dir
	Address string // that it advertises
	// Dial returns a connection with a member's credentials, and owns it.
	Dial func(address string) (grpc.ClientConnInterface, error)
	Log  *slog.Logger
}

// GiveUpStore returns nil when the refused store is aside. It waits for that as long as ctx lets it. The only member
// gets the refusal back, with advice.
func (m Member) GiveUpStore(ctx context.Context, refusal error) error {
	peers, err := m.Dir.Peers()
	if err != nil || len(peers.Addresses) == 0 {
		return errors.Join(fmt.Errorf("%w. No other member is known to rebuild from: put back a full copy of %s, %s",
			refusal, m.Dir, restoreAdvice), err)
	}
	aside := filepath.Join(m.Dir.OldStore(), "set-aside")
	if copies, _ := os.ReadDir(aside); len(copies) > 0 {
		return fmt.Errorf("%w. A rebuild would erase the copies in %s, which may have data that the cluster lacks "+
			"(see `kiloraft debug restore --help`): move or delete that directory and restart", refusal, aside)
	}
	lock, err := storage.Lock(vfs.Default, m.Dir.Store())
	if err != nil {
		return errors.Join(refusal, err)
	}
	defer lock.Close()
	m.Log.Warn("this member's store is unusable; asking the other members to rebuild it", "err", refusal)
	err = retry.Do(ctx, askBackoff, func() (again bool, _ error) {
		var obstacles error
		for _, address := range peers.Addresses {
			err := m.ask(ctx, address, peers.Cluster, errors.Is(refusal, member.ErrReplaced))
			if err == nil {
				return false, nil
			}
			obstacles = errors.Join(obstacles, fmt.Errorf("%s: %w", address, err))
		}
		m.Log.Error("cannot rebuild this member yet; keeping its store until the cluster has quorum without it. "+
			"If quorum is permanently lost, set --force-new-cluster on a member that can start, "+restoreAdvice,
			"err", obstacles)
		return true, nil
	})
	if err != nil {
		return err
	}
	if err := m.Dir.GiveUpStore(peers); err != nil {
		return fmt.Errorf("cannot move the store aside; remove %s and restart: %w", m.Dir.File(""), err)
	}
	m.Log.Warn("rejoining the cluster with an empty store; delete the old store once this member is ready",
		"old", m.Dir.OldStore())
	return nil
}

// ask returns nil if the node at an address is of the cluster, and sees it serve without this member. listed says that
// the roster is known to have the member. The status lacks it if its last store never registered.
func (m Member) ask(ctx context.Context, address, cluster string, listed bool) error {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	conn, err := m.Dial(address)
	if err != nil {
		return err
	}
	status, err := pb.NewClusterClient(conn).Status(ctx, &pb.StatusRequest{Shards: true})
	if err != nil {
		return api.Error(err)
	}
	return checkServesWithout(status, cluster, m.Address, listed)
}

func checkServesWithout(status *pb.StatusResponse, cluster, address string, listed bool) error {
	if id, _ := api.ToClusterID(status.ClusterId); id.String() != cluster {
		return errors.New("it belongs to another cluster, as after --force-new-cluster; to join that one, add this " +
			"member there, and start it with an empty data directory")
	}
	if status.CompactedRevision == nil {
		return errors.New("the meta shard is unavailable")
	}
	live := map[uint64]bool{}
	for _, n := range status.NodeInfos {
		if n.Address == address && n.Live {
			return errors.New("another process is the member at " + address)
		}
		listed, live[n.Id] = listed || n.Address == address, n.Live
	}
	if !listed {
		return fmt.Errorf("the cluster has no member at %s; empty the data directory, and add the member", address)
	}
	for _, s := range status.ShardInfos {
		d := s.GetDescriptor_()
		if s.LeaderNode == 0 || !hasMajority(d, shard.Incoming, live) || !hasMajority(d, shard.Outgoing, live) {
			return fmt.Errorf("shard %d has no leader with a quorum", d.GetId())
		}
	}
	return nil
}

// hasMajority reports whether most voters are live, in one half of a configuration that may be joint.
func hasMajority(d *pb.Descriptor, half shard.Role, live map[uint64]bool) bool {
	margin := 0
	for _, r := range d.GetReplicas() {
		switch role := shard.Role(r.Role); {
		case role != shard.Voter && role != half:
		case live[r.Node]:
			margin++
		default:
			margin--
		}
	}
	return margin > 0
}
