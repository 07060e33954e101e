package storekey

import (
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/cpu"

	"github.com/kiloraft/kiloraft/etcd/datadir"
	"github.com/kiloraft/kiloraft/storage/encryption"
	"github.com/kiloraft/kiloraft/storage/format1"
)

// Unprotected returns the paths of data that a node has kept for its operator, and that is not under the key with a
// fingerprint. dataDir and walDir are those of `kiloraft etcd`, or "". A path may be a pattern of the shell. It reads
// directories.
func Unprotected(store string, dataDir datadir.Dir, walDir, fingerprint string) (paths []string) {
	if kept := filepath.Join(store, format1.KeptDir); len(list(kept)) > 0 {
		paths = append(paths, kept)
	}
	if dataDir == "" {
		return paths
	}
	patterns := []string{dataDir.Database() + ".etcd*", filepath.Join(filepath.Dir(dataDir.Database()), "*.snap*"),
		filepath.Join(dataDir.WAL(), "*.wal")}
	if walDir != "" && filepath.Clean(walDir) != dataDir.WAL() {
		patterns = append(patterns, filepath.Join(walDir, "*.wal"))
	}
	for _, pattern := range patterns {
		for _, entry := range list(filepath.Dir(pattern)) {
			if matched, _ := filepath.Match(filepath.Base(pattern), entry.Name()); matched {
				paths = append(paths, pattern)
				break
			}
		}
	}
	header, err := encryption.ReadHeader(vfs.Default, filepath.Join(dataDir.OldStore(), "KILORAFT"))
	if err == nil && header.Fingerprint() != fingerprint {
		paths = append(paths, dataDir.OldStore())
	}
	return paths
}

func list(dir string) []os.DirEntry {
	entries, _ := os.ReadDir(dir) // most are missing
	return entries
}

// Log names the keys that a node starts with, if it has any, and warns of a CPU that makes them expensive.
func Log(log *slog.Logger, keys encryption.Keys) {
	if len(keys) == 0 {
		return
	}
	log.Info("read --store-key-file", "fingerprints", keys.String())
	hasAES := cpu.X86.HasAES || cpu.ARM64.HasAES || cpu.S390X.HasAES || strings.HasPrefix(runtime.GOARCH, "ppc64")
	if keys.First() != nil && !hasAES {
		log.Warn("this CPU has no AES instructions, so encrypting the store is about 20 times slower; " +
			"in a virtual machine, enable the CPU feature aes")
	}
}
