package embedded

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kiloraft/kiloraft/admin/recovery"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/server/storekey"
)

func TestStoreGetsAKeyAndAnother(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	first, second, value := strings.Repeat("1", 64), strings.Repeat("2", 64), "a-secret-0123456789"
	cfg := Config{Dir: t.TempDir(), StoreKeyFile: filepath.Join(t.TempDir(), "keys")}
	kept := filepath.Join(cfg.Dir, "format1")
	for i, lines := range []string{"plain", first, second + "\r\n" + first} {
		check(os.WriteFile(cfg.StoreKeyFile, []byte(lines), 0o600))
		keys, err := storekey.Read(t.Context(), cfg.StoreKeyFile, cfg.Dir)
		check(err)
		n, err := Start(t.Context(), cfg)
		check(err)
		if i == 0 {
			_, err = n.Client().Put(t.Context(), key, []byte(value))
			check(errors.Join(err, os.MkdirAll(filepath.Join(kept, "old"), 0o700), n.Close()))
			continue
		}
		kv, getErr := n.Client().Get(t.Context(), key)
		conn, err := grpc.NewClient(n.Endpoints()[0], grpc.WithTransportCredentials(insecure.NewCredentials()))
		check(errors.Join(getErr, err))
		list, err := pb.NewClusterClient(conn).ListNodes(t.Context(), &pb.ListNodesRequest{})
		check(err)
		backup, err := pb.NewAdminClient(conn).UpdateBackup(t.Context(), &pb.UpdateBackupRequest{Backup: &pb.Backup{Unencrypted: true}})
		check(errors.Join(err, conn.Close(), n.Close()))
		if !backup.Backup.GetUnencrypted() {
			t.Error("the record does not say that the backup has no key")
		}
		if info := list.Nodes[0]; string(kv.Value) != value || info.StoreKey != keys[0].String() ||
			!slices.Equal(info.UnprotectedFiles, []string{kept}) {
			t.Errorf("with %s: the value %q, the key %q, unprotected %q", keys, kv.Value, info.StoreKey, info.UnprotectedFiles)
		}
		files, _ := filepath.Glob(filepath.Join(cfg.Dir, "*"))
		for _, path := range files {
			if content, _ := os.ReadFile(path); strings.Contains(string(content), value) {
				t.Errorf("%s shows the value", path)
			}
		}
		// The commands for a stopped node take the key from any line, and change none.
		_, err = recovery.PeekIdentity(cfg.Dir, slices.Concat(keys[1:], keys[:1])...)
		check(err)
		_, _, err = recovery.AcceptLoss(t.Context(), cfg.Dir, nil, keys[0])
		check(err)
	}
	check(os.WriteFile(cfg.StoreKeyFile, []byte(first), 0o600))
	for _, cfg := range []Config{cfg, {Dir: cfg.Dir}} {
		if _, err := Start(t.Context(), cfg); err == nil || !strings.Contains(err.Error(), "Config.StoreKeyFile") {
			t.Errorf("without the store's key: %v", err)
		}
	}
}
