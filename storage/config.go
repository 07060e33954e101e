package storage

import (
	"log/slog"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/storage/encryption"
	"github.com/kiloraft/kiloraft/storage/internal/disk"
)

// DefaultMemoryBytes is the memory budget if Config.MemoryBytes is 0. It suits a laptop. An
// idle store uses little of it.
const DefaultMemoryBytes = 512 << 20

// memoryBytesMin is the smallest budget that works. Smaller ones are raised to it.
const memoryBytesMin = 16 << 20

// Defaults of Config.ManifestBytesMax. Open holds every table that the manifest has ever named in memory. With Pebble's
// 128 MiB, the memory of a start would follow the uptime before it.
const (
	manifestBytesMax          = 2 << 20
	simulatedManifestBytesMax = 1 << 10
)

// Config configures an Engine.
type Config struct {
	// Dir is the store's directory. Open creates it if it is missing. An existing directory must be empty or hold a
	// Kiloraft store. The store's files get mode 0600 and its directories 0700 (own_files.go).
	Dir string
	// FS is the file system of Dir; default: the operating system's.
	FS vfs.FS
	// Keys encrypt the store. Open brings all files under the first key, and reads with the others (rekey.go). Without
	// keys the store is plain.
	Keys encryption.Keys
	// KeepKey leaves the store under the key that it has, which may be any of Keys. It is for commands that repair or
	// read the store of a stopped node.
	KeepKey bool
	// MemoryBytes is the node's budget, of which block cache, memtables and entry cache take up to thirteen
	// sixteenths; default: DefaultMemoryBytes. Batches and pages of the callers are not part of it.
	MemoryBytes int64
	// SetAside: Dir is a copy that Engine.SetAside has made. No node may run on it.
	SetAside bool
	// AcceptLoss opens a store that is refused because it has lost writes, and cuts its logs off
	// where they are damaged (accept_loss.go). An operator has asked for that.
	AcceptLoss bool
	// LiveCopies lets `cp -r` copy Dir while the store runs (live_copy.go). Deleted files then take up to 256 MiB for
	// 30 seconds. It excludes Simulated.
	LiveCopies bool
	// ReplaceAdvice, unless it is "", replaces the constant ReplaceAdvice in the note of a corrupt store.
	ReplaceAdvice string
	// NewestVersion makes the engine act as that of a binary with this newest cluster version, for
	// tests; default: clusterversion.Newest.
	NewestVersion clusterversion.Version
	// InitialVersion is the cluster version of a store that Open creates; default: clusterversion.Oldest.
	InitialVersion clusterversion.Version
	// TablesOpenMax is the number of tables that stay open; default: 2,000. Each takes a file
	// descriptor. Compactions and the WAL need some more.
	TablesOpenMax int
	// ManifestBytesMax is the size at which Pebble begins a new manifest, if the old one also has more changes than the
	// store has tables; default: 2 MiB, or 1 KiB with Simulated. Open takes about six times its size in memory.
	ManifestBytesMax int64
	// Env is required with Simulated. Otherwise it only draws the nonce of a start, and is optional.
	Env env.Env
	// Simulated makes the engine deterministic. See the package comment.
	Simulated bool
	// SyncsEarlyPerMille is the share, in thousandths, of CommitSyncs that are durable
	// before the next commit is made. Env chooses them. With Simulated only.
	SyncsEarlyPerMille int
	// SimulatedDiskWait is what each View reports as its DiskWait. With Simulated only.
	SimulatedDiskWait time.Duration
	// Logger is optional.
	Logger *slog.Logger
	// Fatal is called once, at the first failed write, sync or background work, at the first corrupt
	// table, or when the disk has hung for DiskStallMax. Any goroutine may call it.
	// It should end the process; default: panic. Commits wait while it runs, so it
	// must not use the engine. If it returns, they and all later ones are refused with the
	// same error, and no done callback of a CommitSync is called any more.
	Fatal func(error)
	// Stopping is closed when the process is asked to stop. The engine then fails instead of waiting for a directory
	// that was deleted or moved, and Open interrupts a change of the key. It may be nil.
	Stopping <-chan struct{}

	blobAgeMin time.Duration // for tests; default: blobAgeMin
}

func (c *Config) setDefaults() {
	if c.FS == nil {
		c.FS = vfs.Default
	}
	c.FS = disk.Private(c.FS)
	if c.MemoryBytes == 0 {
		c.MemoryBytes = DefaultMemoryBytes
	}
	c.MemoryBytes = max(c.MemoryBytes, memoryBytesMin)
	if c.NewestVersion == 0 {
		c.NewestVersion = clusterversion.Newest
	}
	if c.InitialVersion == 0 {
		c.InitialVersion = min(clusterversion.Oldest, c.NewestVersion)
	}
	if c.TablesOpenMax == 0 {
		c.TablesOpenMax = 2000
	}
	if c.ManifestBytesMax <= 0 {
		c.ManifestBytesMax = manifestBytesMax
		if c.Simulated {
			c.ManifestBytesMax = simulatedManifestBytesMax
		}
	}
	if c.blobAgeMin == 0 {
		c.blobAgeMin = blobAgeMin
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.Fatal == nil {
		c.Fatal = func(err error) { panic(err) }
	}
	if c.Simulated && c.Env == nil {
		panic("storage: a simulated engine needs an Env")
	}
}
