package storage

import (
	"log/slog"
	"regexp"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/storage/internal/disk"
)

// ownNames matches what any release puts into a store's directory: Pebble's files, this package's files and
// directories, and the directories of package format1.
var ownNames = regexp.MustCompile(`^(` +
	`\d{6,}\.(log|sst|blob)|(temporary|CURRENT)\.\d+\.dbtmp|(MANIFEST|OPTIONS)-\d+|marker\..+|CURRENT|` +
	disk.LockFileName + `|` + disk.BallastFileName + `|` + disk.SyncedFileName + `(\..+)?|` +
	formatFileName + `|` + condemnedFileName + `|` + rekeyingFileName + `|` + incomingDir + `|` + setAsideDir + `|` +
	`cut\.tmp|` +
	`(` + cutDirPrefix + `|` + damagedDirPrefix + `)\d+|format1|converting` +
	`)(\.tmp|\.saved)?$`)

// OwnsName reports whether an entry of a store's directory belongs to the store. Other entries are never changed.
func OwnsName(name string) bool { return ownNames.MatchString(name) }

// makePrivate closes a store to other users. Earlier releases, `cp` and Kubernetes' fsGroup all leave it open to them.
// A failure stops no node: some file systems have no modes, and a volume may belong to another user.
func makePrivate(fs vfs.FS, dir string, log *slog.Logger) {
	if err := disk.MakePrivate(fs, dir, OwnsName); err != nil {
		log.Warn("storage: cannot make the store private, so other users may be able to read it; "+
			"give its files to the node's user, or set the directory's mode to 0700",
			slog.String("directory", dir), slog.Any("error", err))
	}
}
