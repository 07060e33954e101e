package etcdsnapshot

// Invariants:
//
//   - Open takes a database only if its input has no other. It never guesses which one is meant.
//   - One database is unpacked at most. A zip that is no file of its own is copied, too, while it is read.

import (
	"archive/tar"
	"archive/zip"
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"

	"github.com/kiloraft/kiloraft/internal/spool"
)

const (
	headBytes     = 4096 // that tell what a file is
	nestingMax    = 8    // of archives and compressions
	candidatesMax = 8    // that an error names
)

// deltaPattern matches the files of Gardener's etcd-backup-restore that have the writes after a full snapshot.
var deltaPattern = regexp.MustCompile(`^Incr-\d+-(\d+)-\d+`)

var errEnough = errors.New("enough candidates")

// Options configure Open.
type Options struct {
	Stdin io.Reader // is read for the path "-"
	// SkipHashCheck takes a database that may be a snapshot which has lost its checksum. A wrong checksum still fails.
	SkipHashCheck bool
	// UnpackLogTo is a directory for the log and the v2 store of a member that is in an archive; "": they stay there.
	UnpackLogTo string
	Warn        func(text string) // may be nil
}

// Open finds the database of an etcd in a file, a folder or a pipe, checks it, and opens it. It may be a snapshot or a
// member's file, and be compressed or in an archive. Open changes no file. The caller closes the Reader.
func Open(ctx context.Context, input string, o Options) (*Reader, error) {
	if o.Warn == nil {
		o.Warn = func(string) {}
	}
	s := &search{ctx: ctx, logs: unpackedLogs{dir: o.UnpackLogTo}}
	err := s.run(input, o.Stdin)
	if err == nil || err == errEnough {
		err = s.checkOnlyOne()
	}
	if err != nil {
		_ = s.file.Close() // which may be nil
		return nil, err
	}
	name := s.candidates[0]
	r, err := openFile(ctx, s.file, func(r *Reader, size int64) error {
		if o.SkipHashCheck || strings.HasSuffix(filepath.Join(input, name), "snap/db") {
			return nil
		}
		return r.checkIsMembers(size)
	})
	if err != nil {
		return nil, within(name, err)
	}
	if err := s.report(r, input, o.Warn); err != nil {
		r.Close()
		return nil, err
	}
	r.MemberDir = s.logs.memberDir(input, name)
	return r, nil
}

// A search is one pass over the input. Names are relative to the input, and empty for the input itself.
type search struct {
	ctx        context.Context
	candidates []string
	file       *os.File // of the first candidate
	unreadable error    // why that is nil
	deltasEnd  int64    // the highest revision of a delta
	logs       unpackedLogs
}

func (s *search) run(input string, stdin io.Reader) error {
	if input == "-" {
		return s.visit("", stdin, 0)
	}
	if info, err := os.Stat(input); err != nil || !info.IsDir() {
		return s.visitFile("", input)
	}
	return fs.WalkDir(os.DirFS(input), ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case entry != nil && entry.Name() == "lost+found":
			return fs.SkipDir
		case err != nil || !entry.Type().IsRegular() || s.noteDelta(name):
			return err
		}
		return within(name, s.visitFile(name, filepath.Join(input, name)))
	})
}

func (s *search) visitFile(name, file string) error {
	f, err := os.Open(file)
	if err != nil {
		return err
	}
	err = s.visit(name, f, 0)
	if f != s.file {
		_ = f.Close()
	}
	return err
}

// visit looks at a file by its content, and at the files that it holds.
func (s *search) visit(name string, content io.Reader, depth int) error {
	buffered := bufio.NewReaderSize(cancelReader{s.ctx, content}, headBytes)
	head, err := buffered.Peek(headBytes)
	if err != nil && err != io.EOF {
		return err
	}
	decompress := decompressorOf(head)
	switch {
	case depth > nestingMax:
		return errors.New("its archives are nested too deeply; unpack it")
	case depth > 0 && s.logs.wants(name):
		return s.logs.unpack(name, buffered)
	case isDatabase(head):
		return s.addCandidate(name, func() (err error) {
			s.file, err = asFile(content, buffered)
			return err
		})
	case isEncrypted(head):
		return s.addCandidate(name, func() error {
			s.unreadable = errors.New("it is encrypted; decrypt it, also into a pipe to --snapshot -")
			return nil
		})
	case isTar(head):
		return s.visitTar(name, tar.NewReader(buffered), depth)
	case bytes.HasPrefix(head, []byte("PK\x03\x04")):
		return s.visitZip(name, content, buffered, depth)
	case decompress != nil:
		return s.visitCompressed(name, decompress, buffered, depth)
	}
	return nil
}

// addCandidate calls take if the candidate is the first.
func (s *search) addCandidate(name string, take func() error) error {
	s.candidates = append(s.candidates, name)
	switch len(s.candidates) {
	case 1:
		return take()
	case candidatesMax:
		return errEnough
	}
	return nil
}

func (s *search) visitCompressed(name string, decompress decompressor, content io.Reader, depth int) error {
	plain, err := decompress(s.ctx, content)
	if err != nil {
		return err
	}
	defer plain.Close()
	earlier := len(s.candidates)
	if err := s.visit(name, plain, depth+1); err != nil || earlier > 0 || len(s.candidates) != 1 {
		return err
	}
	// The checksum of the compression comes at its end, and a member's file has no other.
	_, err = io.Copy(io.Discard, plain)
	return err
}

func (s *search) visitTar(name string, archive *tar.Reader, depth int) error {
	for {
		header, err := archive.Next()
		if err == io.EOF {
			return nil
		}
		if err == nil && !s.noteDelta(header.Name) {
			err = within(header.Name, s.visit(path.Join(name, header.Name), archive, depth+1))
		}
		if err != nil {
			return err
		}
	}
}

func (s *search) visitZip(name string, content, buffered io.Reader, depth int) error {
	f, err := asFile(content, buffered)
	if err != nil {
		return err
	}
	if f != content {
		defer f.Close()
	}
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	archive, err := zip.NewReader(f, size)
	if err != nil {
		return damaged("it is cut off, or no zip: %v", err)
	}
	for _, file := range archive.File {
		if s.noteDelta(file.Name) {
			continue
		}
		entry, err := file.Open()
		if err == nil {
			err = s.visit(path.Join(name, file.Name), entry, depth+1)
			_ = entry.Close()
		}
		if err != nil {
			return within(file.Name, err)
		}
	}
	return nil
}

// asFile returns content if it is a regular file. Otherwise it copies what buffered has of it into a temporary one.
func asFile(content, buffered io.Reader) (*os.File, error) {
	if f, ok := content.(*os.File); ok {
		if info, err := f.Stat(); err == nil && info.Mode().IsRegular() {
			return f, nil
		}
	}
	f, err := spool.PlainTempFile("")
	if err != nil {
		return nil, fmt.Errorf("a temporary file (TMPDIR): %w", err)
	}
	if _, err := io.Copy(f, buffered); err != nil {
		_ = f.Close()
		if errors.Is(err, io.ErrUnexpectedEOF) {
			return nil, damaged("it is cut off")
		}
		return nil, fmt.Errorf("unpack it into a temporary file (TMPDIR): %w", err)
	}
	return f, nil
}

// noteDelta reports whether a file is a delta.
func (s *search) noteDelta(name string) bool {
	match := deltaPattern.FindStringSubmatch(path.Base(name))
	if match != nil {
		end, _ := strconv.ParseInt(match[1], 10, 64)
		s.deltasEnd = max(s.deltasEnd, end)
	}
	return match != nil
}

func (s *search) checkOnlyOne() error {
	switch {
	case len(s.candidates) == 0:
		return damaged("it has no database of etcd; if it is encrypted, or packed by other than gzip, zstd, xz, bzip2, " +
			"zip or tar, unpack it first, also into a pipe to --snapshot -")
	case len(s.candidates) > 1:
		return fmt.Errorf("it has several databases, such as %q; name one, and unpack it first if it is in an archive",
			s.candidates)
	case s.unreadable != nil:
		return within(s.candidates[0], s.unreadable)
	}
	// An etcd locks its file while it runs. This lock lasts until Close, and so keeps one from starting.
	if err := syscall.Flock(int(s.file.Fd()), syscall.LOCK_SH|syscall.LOCK_NB); errors.Is(err, syscall.EWOULDBLOCK) {
		return ErrRunning
	}
	return nil
}

// report says what was found, and what it lacks. Later deltas fail if they are part of the input, and cause a warning
// if they lie beside it.
func (s *search) report(r *Reader, input string, warn func(string)) error {
	const deltas = "the snapshot has revision %d, but deltas %s reach %d, and are not read; " +
		"`etcdbrctl restore` makes a data directory that has them"
	name := s.candidates[0]
	if s.deltasEnd > r.Revision {
		return fmt.Errorf(deltas+"; to do without them, name the file %q alone", r.Revision, "in it", s.deltasEnd, name)
	}
	if name != "" {
		warn(fmt.Sprintf("reading %q", name))
	} else if input != "-" {
		siblings, _ := os.ReadDir(filepath.Dir(input)) // the right to read the file is enough
		for _, sibling := range siblings {
			s.noteDelta(sibling.Name())
		}
	}
	if s.deltasEnd > r.Revision {
		warn(fmt.Sprintf("warning: "+deltas, r.Revision, "beside it", s.deltasEnd))
	}
	return nil
}

// within adds the name of a file to its error.
func within(name string, err error) error {
	if err == nil || err == errEnough || name == "" {
		return err
	}
	return fmt.Errorf("%q: %w", name, err)
}

type cancelReader struct {
	ctx context.Context
	io.Reader
}

func (r cancelReader) Read(p []byte) (int, error) {
	if err := r.ctx.Err(); err != nil {
		return 0, err
	}
	return r.Reader.Read(p)
}
