package takeover

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/bulkload"
	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/internal/etcd/datadir"
	"github.com/kiloraft/kiloraft/internal/etcd/etcdimport"
	"github.com/kiloraft/kiloraft/internal/etcd/etcdsnapshot"
	"github.com/kiloraft/kiloraft/internal/etcd/member"
)

// progressInterval is the time between two lines of progress.
const progressInterval = 2 * time.Second

// Files are those of one member of etcd. They keep etcd from starting until Close.
type Files struct {
	// Members are etcd's, sorted. Their names are etcd's IDs, because its database may lack the real ones.
	Members []member.Peer
	// Cluster is etcd's ID of the cluster.
	Cluster uint64
	member.EtcdData

	dir datadir.Dir
	db  *etcdsnapshot.Reader
	log *slog.Logger
}

// Open reads the members and the log's end in a directory that has etcd's database. It fails if etcd runs there. The
// caller closes the Files. walDir is --wal-dir, or "".
func Open(ctx context.Context, dir datadir.Dir, walDir string, log *slog.Logger) (*Files, error) {
	log.Info("the data directory is etcd's; reading it", "database", dir.Database())
	db, err := etcdsnapshot.Open(ctx, dir.Database(), etcdsnapshot.Options{})
	if err != nil {
		return nil, fmt.Errorf("%s: %w", dir.Database(), err)
	}
	f := &Files{dir: dir, db: db, log: log}
	f.Applied = db.Applied
	if err := f.readMembers(walDir); err != nil {
		db.Close()
		return nil, fmt.Errorf("%s cannot be taken over: %w", dir, err)
	}
	return f, nil
}

// Close releases the database.
func (f *Files) Close() { f.db.Close() }

func (f *Files) readMembers(walDir string) error {
	if walDir == "" || len(datadir.Logs(walDir)) == 0 { // a restore may not have been told of it
		walDir = f.dir.WAL()
	}
	w, err := readWAL(walDir, f.Applied)
	if err != nil {
		return err
	}
	f.Cluster, f.Self, f.LastWrite = w.cluster, nameOf(w.member), w.lastWrite()
	members, err := f.db.Members()
	if err != nil {
		return err
	}
	for _, m := range members {
		f.Members = append(f.Members, member.Peer{Name: nameOf(m.ID), URLs: m.PeerURLs})
		if !m.IsLearner {
			f.Voters++
		}
	}
	slices.SortFunc(f.Members, member.ByName)
	if f.OwnURLs() == nil {
		return errors.New("its database does not list its own member; " + member.FlushAdvice +
			", unless etcd has removed that member")
	}
	return nil
}

func nameOf(id uint64) string { return fmt.Sprintf("%x", id) }

// OwnURLs returns the peer URLs that etcd lists for the member.
func (f *Files) OwnURLs() []string {
	if i := slices.IndexFunc(f.Members, func(p member.Peer) bool { return p.Name == f.Self }); i >= 0 {
		return f.Members[i].URLs
	}
	return nil
}

// Check reads all keys, and fails if Kiloraft cannot store one. It sets the digest, which has no old versions: members
// may have compacted differently.
func (f *Files) Check(ctx context.Context) error {
	sum, report, keys := sha256.New(), f.reporter(), int64(0)
	b := codec.AppendUvarints(nil, f.Cluster, f.Applied)
	sum.Write(b)
	err := f.db.Keys(ctx, func(kv *mvccpb.KeyValue) error {
		b = codec.AppendUvarints(b[:0], uint64(kv.ModRevision), uint64(len(kv.Key)), uint64(len(kv.Value)))
		b = append(append(b, kv.Key...), kv.Value...)
		sum.Write(b)
		keys++
		report(etcdimport.Progress{Phase: etcdimport.Reading, Done: keys})
		return etcdimport.CheckKey(kv)
	})
	if errors.Is(err, etcdimport.ErrUnsupported) {
		err = fmt.Errorf("%w; start etcd, and delete that key", err)
	}
	if err != nil {
		return fmt.Errorf("%s cannot be taken over: %w", f.dir, err)
	}
	f.Digest = binary.BigEndian.Uint64(sum.Sum(nil)) | 1
	return nil
}

// reporter returns a function that logs some of the progress.
func (f *Files) reporter() func(etcdimport.Progress) {
	logged := time.Now()
	return func(p etcdimport.Progress) {
		if time.Since(logged) < progressInterval {
			return
		}
		switch logged = time.Now(); p.Phase {
		case etcdimport.Reading:
			f.log.Info("reading etcd's data", "keys", p.Done)
		case etcdimport.Writing:
			f.log.Info("loading etcd's data", "bytes", p.Done, "of", p.Total)
		default:
			f.log.Info("loading etcd's data", "step", p.Step)
		}
	}
}

// Load fills a new cluster, or resumes that. conn is an admin's, and its errors are those of api.Error.
func (f *Files) Load(ctx context.Context, c *client.Client, conn grpc.ClientConnInterface) error {
	target := bulkload.Target{Client: c, Admin: pb.NewAdminClient(conn), Cluster: pb.NewClusterClient(conn)}
	auth := etcdpb.NewAuthClient(conn)
	record, err := bulkload.ReadRecord(ctx, target)
	if err != nil {
		return err
	}
	if record != nil && record.Finished { // an import switches authentication on after the end of its load
		users, err := f.db.Auth()
		if err == nil && users.Enabled {
			_, err = bulkload.Call(ctx, target, auth.AuthEnable, &etcdpb.AuthEnableRequest{})
		}
		return err
	}
	r, err := etcdimport.FromReader(ctx, etcdimport.Config{
		Target: target, Auth: auth, ClusterVersion: target.Version,
		AdvanceRevision: func(ctx context.Context, r client.Revision) error {
			q := &pb.AdvanceRevisionRequest{Revision: uint64(r)}
			_, err := bulkload.Call(ctx, target, target.Admin.AdvanceRevision, q)
			return err
		},
		SourceName: "etcd's data directory " + string(f.dir), Command: "kiloraft etcd",
		Chosen: func(etcdimport.Way) {}, Progress: f.reporter(), Warn: func(text string) { f.log.Warn(text) },
	}, f.db)
	if err == nil {
		f.log.Info("etcd's data is loaded", "keys", r.Keys, "leases", r.Leases, "users", r.Users,
			"etcd-revision", r.SourceRevision, "revision", uint64(r.Revision))
	}
	return err
}
