package recovery

import (
	"io/fs"
	"os"
	"strings"
	"syscall"

	"github.com/kiloraft/kiloraft/storage"
)

// returnToOwner gives the files that root has made in a store to the owner of its folder. Operators repair a store with
// sudo, and the node's user must be able to start on it afterwards. Errors are ignored, because some file systems have
// no owners, and the repair has taken effect.
func returnToOwner(dir string) {
	if os.Geteuid() != 0 {
		return
	}
	store, err := os.OpenRoot(dir) // no link of the owner's leads out of it
	if err != nil {
		return
	}
	defer store.Close()
	info, err := store.Stat(".")
	if err != nil {
		return
	}
	owner := info.Sys().(*syscall.Stat_t)
	if owner.Uid == 0 {
		return
	}
	_ = fs.WalkDir(store.FS(), ".", func(name string, entry fs.DirEntry, _ error) error {
		if first, _, _ := strings.Cut(name, "/"); name != "." && !storage.OwnsName(first) {
			if entry.IsDir() {
				return fs.SkipDir
			}
			return nil
		}
		if info, err := store.Lstat(name); err == nil && info.Sys().(*syscall.Stat_t).Uid == 0 {
			_ = store.Lchown(name, int(owner.Uid), int(owner.Gid))
		}
		return nil
	})
}
