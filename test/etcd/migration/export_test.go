package migration

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kiloraft/kiloraft/etcd/etcdsnapshot"
	"github.com/kiloraft/kiloraft/test/kit/clustertest/waittest"
)

func restore(t *testing.T, file string, flags ...string) *store {
	dir := t.TempDir()
	start(t, "etcdutl", "snapshot", "status", file).exits(0)
	start(t, "etcdutl", append([]string{"snapshot", "restore", file, "--data-dir", dir}, flags...)...).exits(0)
	return startEtcd(t, "--data-dir", dir)
}

func TestEtcdRestoresOurSnapshot(t *testing.T) {
	t.Parallel()
	source := startKiloraft(t, 8)
	checkSame(t, nil, restore(t, source.saveSnapshot()).content(true))
	source.fill()
	revision, file := source.revision(), source.saveSnapshot()
	checkSame(t, source.content(true), restore(t, file, "--bump-revision=1000000000", "--mark-compacted").content(true))
	target := restore(t, file)
	checkSame(t, source.content(true), target.content(true))
	if _, err := target.Get(t.Context(), "a", clientv3.WithRev(revision-1)); !errors.Is(err, rpctypes.ErrCompacted) {
		t.Errorf("a read of history that the file lacks: %v", err)
	}
	target.put("changed", "in etcd")
	if kv := target.keys("changed")[0]; kv.ModRevision <= revision || kv.Version != 3 {
		t.Errorf("after revision %d: %v", revision, kv)
	}
	must(target.Revoke(t.Context(), clientv3.LeaseID(target.keys("lock/9")[0].Lease)))
	if target.has("lock/9") {
		t.Error("a key has outlived its lease")
	}
	another := startKiloraft(t, 2)
	another.importEtcd("--snapshot", file).exits(0)
	checkSame(t, source.content(true), another.content(true))
}

// A snapshot that has moved on to a later revision has replaced values and deletes.
func TestEtcdRestoresASnapshotWithHistory(t *testing.T) {
	t.Parallel()
	const count = 30_000 // three levels of pages
	w := must(etcdsnapshot.NewWriter(t.TempDir(), nil))
	defer w.Close()
	for i := range int64(count) {
		kv := &mvccpb.KeyValue{Key: fmt.Append(nil, i), Value: make([]byte, i%10*20), CreateRevision: 2 + i, ModRevision: 2 + i, Version: 1}
		must(0, w.AddKey(kv))
		switch kv.ModRevision += count; i % 3 {
		case 0:
			must(0, w.AddDelete(kv.Key, kv.ModRevision))
		case 1:
			kv.Version++
			must(0, w.AddKey(kv))
		}
	}
	must(w.Finish(t.Context(), 3*count))
	var database bytes.Buffer
	must(0, w.WriteDatabase(t.Context(), &database))
	file, sum := filepath.Join(t.TempDir(), "snapshot.db"), sha256.Sum256(database.Bytes())
	must(0, os.WriteFile(file, append(database.Bytes(), sum[:]...), 0o600))
	target := restore(t, file)
	restored := target.content(true)
	if keys := target.keys("10"); len(restored) != 2*count*2/3 || keys[0].Version != 2 || keys[0].ModRevision != count+12 || target.has("9") {
		t.Fatalf("%d lines, with %v", len(restored), keys[0])
	}
	target.put("9", "")
	target.delete("9")
	must(target.Compact(t.Context(), target.revision(), clientv3.WithCompactPhysical()))
	checkSame(t, restored, restore(t, target.saveSnapshot()).content(true))
}

func TestMakeMirror(t *testing.T) {
	t.Parallel()
	etcd, kiloraft := startEtcd(t), startKiloraft(t, 8)
	for round, pair := range [][2]*store{{etcd, kiloraft}, {kiloraft, etcd}} {
		source, target := pair[0], pair[1]
		before, after := fmt.Sprint("before", round), fmt.Sprint("\xf0after", round)
		source.put(before, "")
		p := start(t, "etcdctl", "--endpoints", source.address, "make-mirror", target.address)
		waittest.Until(t, "the copy", func() bool { return target.has(before) })
		source.do(clientv3.OpDelete(before), clientv3.OpPut(after, "v"))
		waittest.Until(t, "the change", func() bool { return target.has(after) })
		p.Kill()
		checkSame(t, source.content(false), target.content(false))
	}
}
