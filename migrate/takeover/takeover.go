package takeover

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"time"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/etcd/datadir"
	"github.com/kiloraft/kiloraft/etcd/etcdsnapshot"
	"github.com/kiloraft/kiloraft/etcd/member"
	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/migrate/bulkload"
	"github.com/kiloraft/kiloraft/migrate/etcdimport"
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
	// HasV2Keys says that clients have left keys of the API v2. These are not loaded.
	HasV2Keys bool
	// Running says that etcd has the database open. The Files then serve only for Check.
	Running bool
	// Keys and Bytes are the number of keys, and their size with the values. Check sets them.
	Keys, Bytes int64

	dir datadir.Dir
	db  *etcdsnapshot.Reader
	wal *wal // until Check has evaluated it
	log *slog.Logger
}

// Config says where the files are.
type Config struct {
	Dir    datadir.Dir
	WALDir string // --wal-dir, or ""
	MayRun bool   // a running etcd is no error
	Alone  bool   // --force-new-cluster
	Log    *slog.Logger
}

// Open reads the members and the log's end in a directory that has etcd's database. The caller closes the Files.
func Open(ctx context.Context, cfg Config) (_ *Files, err error) {
	f, path := &Files{dir: cfg.Dir, log: cfg.Log}, cfg.Dir.Database()
	f.log.Info("found etcd's data in the data directory; reading it", "database", path)
	f.db, err = etcdsnapshot.Open(ctx, path, etcdsnapshot.Options{})
	f.Running = errors.Is(err, etcdsnapshot.ErrRunning)
	if f.Running && cfg.MayRun {
		f.db, err = etcdsnapshot.OpenRunning(path)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	if cfg.WALDir == "" || len(datadir.Logs(cfg.WALDir)) == 0 { // a restore may not have been told of it
		cfg.WALDir = f.dir.WAL()
	}
	members, err := f.readLog(filepath.Dir(path), cfg.WALDir)
	if errors.Is(err, errTorn) {
		err = fmt.Errorf("%w; %s", err, member.FlushAdvice)
	}
	if err == nil {
		err = f.setMembers(members)
	}
	if err != nil {
		f.Close()
		return nil, fmt.Errorf("%s cannot be taken over: %w", f.dir, err)
	}
	if cfg.Alone {
		f.LastWrite = 0 // so far only of a change of the members
	}
	if cfg.Alone && f.Voters > 1 { // a leader goes on appending after it has lost its majority; etcd drops that, too
		f.wal.requests = before(f.wal.requests, f.wal.committed+1)
	}
	return f, nil
}

// Close releases the database.
func (f *Files) Close() { f.db.Close() }

// readLog returns the members that etcd itself would find. A later change of them counts as a write.
func (f *Files) readLog(snapDir, walDir string) (members []etcdsnapshot.Member, err error) {
	store := v2Store{index: f.db.Applied}
	if !f.db.HasStorageVersion {
		if store, err = readV2Store(snapDir); err != nil {
			return nil, err
		}
	}
	w := &wal{applied: f.db.Applied, snapshot: store.index}
	if err := w.read(walDir, f.Running); err != nil {
		return nil, err
	}
	f.wal, f.Cluster, f.Self, f.HasV2Keys = w, w.cluster, nameOf(w.member), store.hasKeys(w)
	members, err = f.db.Members()
	listedAt := w.applied
	if !f.db.HasStorageVersion {
		if ok := store.replay(w, members); ok {
			members, listedAt = store.members, w.committed
		}
	}
	if index := lastIndex(w.changes); index > listedAt {
		f.LastWrite = index
	}
	return members, err
}

func (f *Files) setMembers(members []etcdsnapshot.Member) error {
	for _, m := range members {
		// A lone member may have a Unix socket. The caller checks the URL that it will advertise.
		if err := member.CheckURLs(m.PeerURLs); err != nil && len(members) > 1 {
			return fmt.Errorf("member %x: %w; see `etcdctl member update`", m.ID, err)
		}
		f.Members = append(f.Members, member.Peer{Name: nameOf(m.ID), URLs: m.PeerURLs, Learner: m.IsLearner})
		if !m.IsLearner {
			f.Voters++
		}
	}
	slices.SortFunc(f.Members, member.ByName)
	if f.OwnURLs() == nil {
		return errors.New("it does not list its own member; " + member.FlushAdvice +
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

// Check reads all users and keys, and fails if Kiloraft cannot store one. It sets the EtcdState, unless etcd runs.
func (f *Files) Check(ctx context.Context) error {
	users, err := f.db.Auth()
	if err == nil {
		err = f.checkTail(ctx, users)
	}
	if err == nil {
		err = errors.Join(etcdimport.CheckUsers(users), f.checkKeys(ctx))
	}
	if err != nil {
		return fmt.Errorf("%s cannot be taken over: %w", f.dir, err)
	}
	return nil
}

func (f *Files) checkTail(ctx context.Context, users etcdsnapshot.Auth) error {
	if f.Running || f.wal == nil {
		return nil
	}
	keys := func(visit func(*mvccpb.KeyValue) error) error { return f.db.Keys(ctx, visit) }
	applied, lastWrite, err := (&tail{leases: f.db.Leases, auth: users}).evaluate(f.wal, keys)
	if err != nil {
		return err
	}
	if f.LastWrite != 0 { // Applied must not pass a change of the members that Members lacks
		applied = min(applied, f.LastWrite-1)
	}
	f.Applied, f.LastWrite, f.wal = applied, max(f.LastWrite, lastWrite), nil
	return nil
}

// checkKeys sets the digest, which has no old versions: members may have compacted differently.
func (f *Files) checkKeys(ctx context.Context) error {
	sum, report := sha256.New(), f.reporter()
	f.Keys, f.Bytes = 0, 0
	b := codec.AppendUvarints(nil, f.Cluster, f.Applied)
	sum.Write(b)
	err := f.db.Keys(ctx, func(kv *mvccpb.KeyValue) error {
		b = codec.AppendUvarints(b[:0], uint64(kv.ModRevision), uint64(len(kv.Key)), uint64(len(kv.Value)))
		b = append(append(b, kv.Key...), kv.Value...)
		sum.Write(b)
		f.Keys++
		f.Bytes += int64(len(kv.Key) + len(kv.Value))
		report(etcdimport.Progress{Phase: etcdimport.Reading, Done: f.Keys})
		return etcdimport.CheckKey(kv)
	})
	if errors.Is(err, etcdimport.ErrUnsupported) {
		err = fmt.Errorf("%w; delete that key with etcd", err)
	}
	f.Digest = binary.BigEndian.Uint64(sum.Sum(nil)) | 1
	return err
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
	err := f.load(ctx, c, conn)
	if errors.Is(err, etcdimport.ErrNotEmpty) || errors.Is(err, etcdimport.ErrTargetHasUsers) {
		// The nodes finish a load by themselves if a crash has interrupted its end, and may have done so since its
		// record was read. A finished record stays finished, so a second look decides.
		err = f.load(ctx, c, conn)
	}
	return err
}

func (f *Files) load(ctx context.Context, c *client.Client, conn grpc.ClientConnInterface) error {
	target := bulkload.Target{Client: c, Admin: pb.NewAdminClient(conn), Cluster: pb.NewClusterClient(conn)}
	auth := etcdpb.NewAuthClient(conn)
	record, err := bulkload.ReadRecord(ctx, target)
	if err != nil {
		return err
	}
	if record != nil && record.Finished { // 0.14.0 switches authentication on after the end of its load
		users, err := f.db.Auth()
		if err == nil && users.Enabled {
			_, err = bulkload.Call(ctx, target, auth.AuthEnable, &etcdpb.AuthEnableRequest{})
		}
		return err
	}
	r, err := etcdimport.FromReader(ctx, etcdimport.Config{
		Target: target, Auth: auth,
		AdvanceRevision: func(ctx context.Context, r client.Revision) error {
			q := &pb.AdvanceRevisionRequest{Revision: uint64(r)}
			_, err := bulkload.Call(ctx, target, target.Admin.AdvanceRevision, q)
			return err
		},
		SourceName: "etcd's data directory " + string(f.dir), Command: "kiloraft etcd",
		Chosen: func(etcdimport.Way) {}, Progress: f.reporter(), Warn: func(text string) { f.log.Warn(text) },
	}, f.db)
	if err == nil {
		f.log.Info("finished loading etcd's data", "keys", r.Keys, "leases", r.Leases, "users", r.Users,
			"etcd-revision", r.SourceRevision, "revision", uint64(r.Revision))
	}
	return err
}
