package location

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
)

const (
	// folderMode keeps other users out, as the mode of os.CreateTemp does: a backup has all keys.
	folderMode = 0o700
	fileMode   = 0o600
	// temporaryPrefix begins the name of a file that is being written. All lie directly in the root,
	// so that one short listing finds those of a killed process.
	temporaryPrefix = ".kiloraft-tmp-"
	// abandonedAge is how long a temporary file is left alone after its last write.
	abandonedAge = time.Minute
	// putAttemptsMax bounds how often Put loses its temporary file or its empty folder to the cleanup
	// of another process.
	putAttemptsMax = 8
	// listedNamesMax bounds the names that a listing keeps of one pass over a folder. It holds up to twice as many, in about 50 MiB.
	listedNamesMax = 1 << 18
	readDirEntries = 1024
)

// A folder is a Location in the file system.
type folder struct {
	root     string // absolute
	namesMax int    // listedNamesMax, except in tests

	closed         func(error) // Options.Closed
	reportedClosed sync.Map    // has the folders directly in the root for which closed was called

	// tree is held while folders are created and while empty ones are removed. So a Put never relies
	// on a folder that another has not yet synced.
	tree sync.Mutex

	mu struct {
		sync.Mutex
		anchor string // a path, empty until the root has been seen: see folder_mount.go
		swept  time.Time
	}
}

func openFolder(root string, closed func(error)) (Location, error) {
	f := &folder{root: root, namesMax: listedNamesMax, closed: closed}
	info, err := os.Stat(root)
	switch {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return nil, fmt.Errorf("open %s: %w", root, explainFileError(err))
	case !info.IsDir():
		return nil, fmt.Errorf("%s is a file; a backup location must be a directory. To load an etcd snapshot, "+
			"run `kiloraft import etcd`", root)
	default:
		f.mu.anchor = root
	}
	if err := systemMounts.checkMounted(root); err != nil {
		return nil, err
	}
	return f, nil
}

func (f *folder) String() string { return f.root }

func (f *folder) path(name string) string { return filepath.Join(f.root, filepath.FromSlash(name)) }

func (f *folder) Put(ctx context.Context, name string, content []byte) error {
	if err := f.put(ctx, name, content); err != nil {
		return fmt.Errorf("write %s: %w", f.path(name), explainFileError(err))
	}
	return nil
}

func (f *folder) put(ctx context.Context, name string, content []byte) error {
	if err := checkPut(name, content); err != nil {
		return err
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	if err := f.ensureRoot(); err != nil {
		return err
	}
	f.sweep()
	var err error
	for range putAttemptsMax {
		if err = f.write(name, content); !errors.Is(err, fs.ErrNotExist) {
			break
		}
	}
	if gone := f.checkAnchor(); gone != nil {
		return gone
	}
	if err == nil {
		f.saw(name)
	}
	return err
}

// write makes one attempt: write, sync, rename, sync.
func (f *folder) write(name string, content []byte) error {
	file, err := os.CreateTemp(f.root, temporaryPrefix)
	if err != nil {
		return err
	}
	f.adopt(file.Name(), fileMode)
	if _, err = file.Write(content); err == nil {
		err = file.Sync()
	}
	if closeErr := file.Close(); err == nil {
		err = closeErr
	}
	if err == nil {
		err = f.moveIn(file.Name(), name)
	}
	if err != nil {
		_ = os.Remove(file.Name()) // or a later sweep does
		return err
	}
	return syncFolder(f.path(path.Dir(name)))
}

// moveIn creates the folders of name below the root, and renames a temporary file to it. It syncs
// new folders last, because another process may remove them while they are empty.
func (f *folder) moveIn(temporary, name string) (err error) {
	f.tree.Lock()
	defer f.tree.Unlock()
	var created []string
	for i := 0; i < len(name) && err == nil; i++ {
		if name[i] != '/' {
			continue
		}
		dir := f.path(name[:i])
		if err = os.Mkdir(dir, folderMode); err == nil {
			f.adopt(dir, folderMode)
			created = append(created, dir)
		} else if errors.Is(err, fs.ErrExist) {
			err = nil
		}
	}
	if err == nil {
		err = os.Rename(temporary, f.path(name))
	}
	for _, dir := range created {
		err = cmp.Or(err, syncFolder(filepath.Dir(dir)))
	}
	return err
}

// sweep removes the temporary files of killed processes, at most once in abandonedAge. It ignores
// errors, because a file that stays only takes room.
func (f *folder) sweep() {
	f.mu.Lock()
	due := time.Since(f.mu.swept) >= abandonedAge
	if due {
		f.mu.swept = time.Now()
	}
	f.mu.Unlock()
	if !due {
		return
	}
	entries, _ := os.ReadDir(f.root)
	for _, entry := range entries {
		if !strings.HasPrefix(entry.Name(), temporaryPrefix) {
			continue
		}
		if info, err := entry.Info(); err == nil && time.Since(info.ModTime()) >= abandonedAge {
			_ = os.Remove(f.path(entry.Name()))
		}
	}
}

func (f *folder) Get(ctx context.Context, name string) ([]byte, error) {
	content, err := f.get(ctx, name)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", f.path(name), explainFileError(err))
	}
	return content, nil
}

func (f *folder) get(ctx context.Context, name string) ([]byte, error) {
	if err := CheckName(name); err != nil {
		return nil, err
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	content, err := readRegularFile(f.path(name))
	if err == nil {
		f.saw(name)
	}
	if !isAbsent(err) && !f.skipClosed(name, err) {
		return content, err
	}
	if err := f.checkAnchor(); err != nil {
		return nil, err
	}
	if _, err := os.Stat(f.root); err != nil {
		return nil, fmt.Errorf("%w: the directory %s does not exist", ErrNotFound, f.root)
	}
	return nil, ErrNotFound
}

func readRegularFile(path string) ([]byte, error) {
	// Without O_NONBLOCK, opening a named pipe would wait for a writer.
	file, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	info, err := file.Stat()
	switch {
	case err != nil:
		return nil, err
	case !info.Mode().IsRegular():
		return nil, fs.ErrNotExist
	case info.Size() > FileSizeMax:
		return nil, ErrTooLarge
	}
	content := make([]byte, info.Size())
	if _, err := io.ReadFull(file, content); err != nil {
		return nil, err
	}
	return content, nil
}

func (f *folder) List(ctx context.Context, prefix string) iter.Seq2[File, error] {
	return f.ListAfter(ctx, prefix, "")
}

func (f *folder) ListAfter(ctx context.Context, prefix, after string) iter.Seq2[File, error] {
	return func(yield func(File, error) bool) {
		err := f.walk(ctx, "", prefix, after, func(file File) bool { return yield(file, nil) })
		if err := f.endListing(err); err != nil {
			yield(File{}, err)
		}
	}
}

// errStopped ends a walk whose caller has seen enough.
var errStopped = errors.New("stopped")

// walk yields the files below dir, which is empty or ends with a slash.
//
// A month of events is millions of files in one folder. So it is read in several passes, each for the next names in order.
func (f *folder) walk(ctx context.Context, dir, prefix, after string, yield func(File) bool) error {
	last, isInside := strings.CutPrefix(after, dir)
	if !isInside && after > dir {
		return nil
	}
	if !isInside {
		last = ""
	}
	last, _, _ = strings.Cut(last, "/") // the folder that has after comes next
	for {
		names, err := f.namesAfter(ctx, dir, prefix, last)
		if err != nil {
			return err
		}
		for _, name := range names {
			if err := f.visit(ctx, dir+name, prefix, after, yield); err != nil {
				return err
			}
		}
		if len(names) < f.namesMax {
			return nil
		}
		last = names[len(names)-1]
	}
}

// visit yields a file, or those of a folder.
func (f *folder) visit(ctx context.Context, name, prefix, after string, yield func(File) bool) error {
	if strings.HasSuffix(name, "/") {
		return f.walk(ctx, name, prefix, after, yield)
	}
	switch info, err := os.Stat(f.path(name)); { // follows a link, as Get does
	case isAbsent(err), f.skipClosed(name, err):
	case err != nil:
		return err
	case info.Mode().IsRegular() && name > after && !yield(File{Name: name, Size: info.Size()}):
		return errStopped
	}
	return ctx.Err()
}

// namesAfter returns the first namesMax names in dir that follow last: of files that match prefix, and of folders that may hold some.
func (f *folder) namesAfter(ctx context.Context, dir, prefix, last string) (names []string, err error) {
	keepFirst := func() {
		slices.Sort(names)
		names = names[:min(len(names), f.namesMax)]
	}
	err = f.readNames(ctx, dir, prefix, func(name string) {
		if name > last {
			names = append(names, name)
		}
		if len(names) >= 2*f.namesMax {
			keepFirst()
		}
	})
	keepFirst()
	return names, err
}

// readNames passes on the names in dir that a listing of prefix wants, in no order.
func (f *folder) readNames(ctx context.Context, dir, prefix string, take func(name string)) error {
	file, err := os.OpenFile(f.path(dir), os.O_RDONLY|syscall.O_DIRECTORY, 0)
	if isAbsent(err) || f.skipClosed(dir, err) {
		return ctx.Err()
	}
	if err != nil {
		return err
	}
	defer file.Close()
	for ctx.Err() == nil {
		entries, err := file.ReadDir(readDirEntries)
		for _, entry := range entries {
			if name, wanted := f.sortName(dir, prefix, entry); wanted {
				take(name)
			}
		}
		if err == io.EOF || isAbsent(err) {
			return nil
		}
		if err != nil {
			return err
		}
	}
	return ctx.Err()
}

// sortName returns the name of an entry of dir, and whether a listing of prefix wants it. The name of a folder ends with a
// slash, which sorts it where its files belong.
func (f *folder) sortName(dir, prefix string, entry fs.DirEntry) (name string, wanted bool) {
	full, isFolder := dir+entry.Name(), entry.IsDir()
	if isHidden(full) || full == "lost+found" { // only root may read the lost+found of a disk that is mounted here
		return "", false
	}
	if entry.Type() == fs.ModeSymlink {
		info, err := os.Stat(f.path(full)) // visit reports the error
		isFolder = err == nil && info.IsDir()
	}
	if isFolder {
		return entry.Name() + "/", strings.HasPrefix(full, prefix) || strings.HasPrefix(prefix, full+"/")
	}
	return entry.Name(), strings.HasPrefix(full, prefix)
}

func (f *folder) Delete(ctx context.Context, name string) error {
	err := f.delete(ctx, name)
	if err == nil {
		return nil
	}
	if err = fmt.Errorf("delete %s: %w", f.path(name), explainFileError(err)); errors.Is(err, fs.ErrPermission) {
		return deniedError{err}
	}
	return err
}

func (f *folder) delete(ctx context.Context, name string) error {
	if err := CheckName(name); err != nil {
		return err
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	if err := f.checkAnchor(); err != nil {
		return err
	}
	f.forget(name)
	if err := syscall.Unlink(f.path(name)); err != nil && !isAbsent(err) {
		return err
	}
	if err := syncFolder(f.path(path.Dir(name))); err != nil && !isAbsent(err) {
		return err
	}
	f.tree.Lock()
	defer f.tree.Unlock()
	for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
		if syscall.Rmdir(f.path(dir)) != nil {
			break // it is not empty
		}
	}
	return nil
}

func syncFolder(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	defer dir.Close()
	// SMB and some FUSE file systems cannot sync a folder. Their servers make a rename durable.
	if err := dir.Sync(); err != nil && !errors.Is(err, syscall.EINVAL) && !errors.Is(err, errors.ErrUnsupported) {
		return err
	}
	return nil
}

func isAbsent(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR)
}

// explainFileError returns an error of the system with the next step, and without the name of a
// temporary file.
func explainFileError(err error) error {
	errno, ok := errors.AsType[syscall.Errno](err)
	if !ok {
		return err
	}
	switch errno {
	case syscall.ENOSPC, syscall.EDQUOT:
		return fmt.Errorf("the disk is full (%w); make room on it", errno)
	case syscall.EROFS:
		return fmt.Errorf("%w; mount it for writing", errno)
	case syscall.EACCES, syscall.EPERM:
		return fmt.Errorf("%w: the directory is read-only or inaccessible to user %d; check its mode, "+
			"or change its owner with `chown -R`", errno, os.Geteuid())
	case syscall.ESTALE, syscall.ENOTCONN, syscall.ENODEV, syscall.EHOSTDOWN, syscall.EIO:
		return fmt.Errorf("%w; check the disk, and that it is mounted", errno)
	}
	return errno
}
