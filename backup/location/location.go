package location

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"strings"
)

// FileSizeMax bounds the bytes of a file, so that Get allocates no more for a foreign one.
const FileSizeMax = 128 << 20

var (
	// ErrNotFound says that the location has no file of that name.
	ErrNotFound = errors.New("no such file")
	// ErrDenied says that a bucket refuses an operation, or a folder a delete: a right is missing, or the file
	// is locked for some time.
	ErrDenied = errors.New("the bucket denies it")
	// ErrTooLarge says that a file has more than FileSizeMax bytes.
	ErrTooLarge = fmt.Errorf("the file has more than %d MiB", FileSizeMax>>20)
)

// A Location holds files. It is safe for concurrent use.
//
// Names are relative and separated by slashes. No element is empty or begins with a dot. The name of
// a file is not also the folder of another.
type Location interface {
	// Put writes a file, or replaces it. It repeats transient failures for a bounded time, and does
	// not keep content. A write-once bucket replaces nothing; there Put succeeds if the file has the content already.
	Put(ctx context.Context, name string, content []byte) error
	// Get returns a file, ErrNotFound or ErrTooLarge. The caller owns the result.
	Get(ctx context.Context, name string) ([]byte, error)
	// List yields the files whose names begin with prefix, at any depth, in bytewise order of their
	// names. Some servers, like SeaweedFS, sort a folder without its slash: a/b before a-b. Either way
	// the files of a folder come together. The listing ends after an error. It may miss a file that is
	// put or deleted meanwhile, but no other.
	List(ctx context.Context, prefix string) iter.Seq2[File, error]
	// ListAfter is List without the names up to after, which need not be a file's.
	ListAfter(ctx context.Context, prefix, after string) iter.Seq2[File, error]
	// Folders returns the sorted names of the folders at the top. Some may be empty.
	Folders(ctx context.Context) ([]string, error)
	// Tail returns the last files before a border. No folder begins with the prefix. If the
	// names change sides more than once, it finds any of these borders.
	Tail(ctx context.Context, prefix string, border Border) (Tail, error)
	// Delete removes a file. A missing file is no error.
	Delete(ctx context.Context, name string) error
	// String returns an absolute path or a URL. It never has a secret.
	String() string
}

// A File is an entry of a listing.
type File struct {
	Name string
	Size int64 // bytes
}

// CheckName returns an error unless a Location takes the name.
func CheckName(name string) error {
	if !fs.ValidPath(name) || isHidden(name) {
		return fmt.Errorf("%q is no name for a file of a backup", name)
	}
	return nil
}

// isHidden reports whether an element of a name begins with a dot. Such files are temporary, or
// belong to others: .DS_Store, .snapshot, .nfs0001.
func isHidden(name string) bool {
	return strings.HasPrefix(name, ".") || strings.Contains(name, "/.")
}

func checkPut(name string, content []byte) error {
	if len(content) > FileSizeMax {
		return ErrTooLarge
	}
	return CheckName(name)
}
