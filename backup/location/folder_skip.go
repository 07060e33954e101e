package location

// A folder of the file system has no order, so every listing reads all its names. These methods read them once, and
// look at few files.

import (
	"context"
	"fmt"
	"slices"
	"strings"
)

func (f *folder) Folders(ctx context.Context) (folders []string, err error) {
	err = f.readNames(ctx, "", "", func(name string) {
		if folder, isFolder := strings.CutSuffix(name, "/"); isFolder {
			folders = append(folders, folder)
		}
	})
	slices.Sort(folders)
	return folders, f.endListing(err)
}

func (f *folder) Tail(ctx context.Context, prefix string, border Border) (Tail, error) {
	dir := prefix[:strings.LastIndex(prefix, "/")+1]
	var names []string
	dropped := "" // the highest name for which there was no room
	keepLast := func() {
		slices.Sort(names)
		if excess := len(names) - min(f.namesMax, PageFiles); excess > 0 {
			dropped, names = names[excess-1], names[excess:]
		}
	}
	err := f.readNames(ctx, dir, prefix, func(name string) {
		if name > dropped && border(dir+name) < 0 {
			names = append(names, name)
		}
		if len(names) >= 2*PageFiles {
			keepLast()
		}
	})
	keepLast()
	tail := Tail{Whole: dropped == ""}
	for i := 0; i < len(names) && err == nil; i++ {
		err = f.visit(ctx, dir+names[i], prefix, "", func(file File) bool {
			tail.Files = append(tail.Files, file)
			return true
		})
	}
	return tail, f.endListing(err)
}

// endListing returns the error of a listing that has ended with err.
func (f *folder) endListing(err error) error {
	if err == nil {
		err = f.checkAnchor() // without it the listing is incomplete
	}
	if err == nil || err == errStopped {
		return nil
	}
	return fmt.Errorf("list %s: %w", f.root, explainFileError(err))
}
