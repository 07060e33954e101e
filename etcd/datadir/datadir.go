package datadir

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unicode"
)

// Dir is the path of a data directory.
type Dir string

// Store returns the folder of Kiloraft's store.
func (d Dir) Store() string { return filepath.Join(string(d), "member", "kiloraft") }

// File returns the path of a file beside the store.
func (d Dir) File(name string) string { return filepath.Join(string(d), "member", name) }

// Database returns the path of etcd's database, or of the decoy.
func (d Dir) Database() string { return filepath.Join(string(d), "member", "snap", "db") }

// WAL returns the folder of etcd's log.
func (d Dir) WAL() string { return filepath.Join(string(d), "member", "wal") }

// EtcdsAutoTLS returns the files that etcd makes for --auto-tls.
func (d Dir) EtcdsAutoTLS() (certFile, keyFile string) {
	dir := filepath.Join(string(d), "fixtures", "client")
	return filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem")
}

const commandFlagsName = "kiloraft.flags"

// CommandFlags returns the flags with which Kiloraft's commands reach the member, or "". They are only advice.
func (d Dir) CommandFlags() string {
	text, _ := readStart(d.File(commandFlagsName), 4096)
	if strings.ContainsFunc(text, unicode.IsControl) {
		return ""
	}
	return text
}

// SaveCommandFlags sets the result of CommandFlags.
func (d Dir) SaveCommandFlags(flags string) error {
	if flags == d.CommandFlags() {
		return nil
	}
	return WriteFile(d.File(commandFlagsName), []byte(flags))
}

// decoy is the content of snap/db. It never changes, because Inspect compares with it.
const decoy = "This is no database and no backup: the data is in ../kiloraft. Use etcdctl snapshot save.\n"

// State says whose data a directory has.
type State int

const (
	Empty    State = iota // there is no snap/db
	Kiloraft              // snap/db is the decoy
	Etcd                  // snap/db is anything else
)

// Inspect returns the state of the directory, which need not exist. It returns an error if the directory has had data
// of which a part is missing.
func (d Dir) Inspect() (State, error) {
	start, err := readStart(d.Database(), len(decoy)+1)
	state := Kiloraft
	switch {
	case errors.Is(err, fs.ErrNotExist):
		if len(Logs(d.WAL())) > 0 {
			return 0, d.incomplete("etcd's log", d.Database())
		}
		state = Empty
	case err != nil:
		return 0, err
	case start != decoy:
		return Etcd, nil
	}
	intent, err := d.Intent()
	hadStore := intent.Fulfilled || (state == Kiloraft && intent == Intent{})
	peers, _ := d.Peers() // a damaged file excuses nothing
	if err == nil && hadStore && !peers.Rejoining && !d.hasStore() {
		err = d.incomplete("files of a Kiloraft node, whose snap/db holds no data", d.Store())
	}
	return state, err
}

func (d Dir) hasStore() bool {
	files, _ := os.ReadDir(d.Store())
	isData := func(f os.DirEntry) bool { return f.Name() != "lost+found" && f.Name() != "LOCK" } // as in storage
	return slices.ContainsFunc(files, isData)
}

// Logs returns the names of the files of etcd's log in a folder, sorted.
func Logs(walDir string) []string {
	names, _ := fs.Glob(os.DirFS(walDir), "*.wal")
	return names
}

// CheckNoLog returns an error if --wal-dir shows that an empty directory has had data.
func (d Dir) CheckNoLog(walDir string) error {
	if len(Logs(walDir)) == 0 {
		return nil
	}
	return fmt.Errorf("--wal-dir %s has etcd's log, but %s is missing; put the data directory back, or empty %[1]s "+
		"to begin without data", walDir, d.Database())
}

func (d Dir) incomplete(has, lacks string) error {
	return fmt.Errorf("%s has %s, but %s is missing; put the whole directory back, or remove %s to begin without data",
		d, has, lacks, filepath.Join(string(d), "member"))
}

func readStart(path string, length int) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	start, err := io.ReadAll(io.LimitReader(f, int64(length)))
	return string(start), err
}

// PlaceDecoy puts the decoy in place of snap/db, atomically and durably. The caller has saved the intent.
func (d Dir) PlaceDecoy() error {
	if err := makeDir(d.WAL()); err != nil {
		return err
	}
	return WriteFile(d.Database(), []byte(decoy))
}

// Fence keeps etcd's database as db.etcd, and puts the decoy in its place. The caller has saved the intent.
func (d Dir) Fence() error {
	if state, err := d.Inspect(); err != nil || state != Etcd {
		return err
	}
	kept := d.Database() + ".etcd"
	if err := d.vacate(kept); err != nil {
		return err
	}
	if err := linkOrCopy(d.Database(), kept); err != nil {
		return err
	}
	if err := syncDir(filepath.Dir(kept)); err != nil {
		return err
	}
	return d.PlaceDecoy()
}

// Link makes a hard link. Tests replace it to simulate a file system that has none.
var Link = os.Link

// linkOrCopy does not fall back to a rename, because etcd would start on a directory that a crash leaves without a db.
func linkOrCopy(source, target string) error {
	if err := Link(source, target); err == nil {
		return nil
	}
	f, err := os.Open(source)
	if err != nil {
		return err
	}
	defer f.Close()
	return replaceFile(target, f)
}

// ProbeFenceBytes returns the disk space that Fence needs. It makes a temporary hard link to find out, and returns 0 if
// the directory is read-only.
func (d Dir) ProbeFenceBytes() uint64 {
	probe, err := os.MkdirTemp(filepath.Dir(d.Database()), "kiloraft-check-")
	if err != nil {
		return 0
	}
	defer os.RemoveAll(probe)
	linkErr := Link(d.Database(), filepath.Join(probe, "db"))
	info, err := os.Stat(d.Database())
	if linkErr == nil || err != nil {
		return 0
	}
	return uint64(info.Size())
}

// vacate frees the name for etcd's database. The file there is removed if it has the same bytes, as after a crash in
// Fence. Otherwise it is from an earlier takeover, and gets a number. Only an operator can cause another takeover.
func (d Dir) vacate(kept string) error {
	earlier, err := digestOf(kept)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	current, currentErr := digestOf(d.Database())
	if err = errors.Join(err, currentErr); err != nil {
		return err
	}
	if earlier == current {
		return os.Remove(kept)
	}
	for n := 1; ; n++ {
		numbered := fmt.Sprintf("%s.%d", kept, n)
		if _, err := os.Lstat(numbered); errors.Is(err, fs.ErrNotExist) {
			return os.Rename(kept, numbered)
		} else if err != nil {
			return err
		}
	}
}

func digestOf(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	sum := sha256.New()
	_, err = io.Copy(sum, f)
	return string(sum.Sum(nil)), err
}

// Sync makes a file or a folder durable. Tests replace it to simulate a loss of power.
var Sync = (*os.File).Sync

// WriteFile creates or replaces a private file, and its folders, atomically and durably.
func WriteFile(path string, content []byte) error {
	if err := makeDir(filepath.Dir(path)); err != nil {
		return err
	}
	return replaceFile(path, bytes.NewReader(content))
}

// replaceFile is WriteFile for a running member. It creates no directory, which would be in the way of a renamed one.
func replaceFile(path string, content io.Reader) error {
	f, err := os.OpenFile(path+".new", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, content)
	if err = errors.Join(err, Sync(f), f.Close()); err != nil {
		return err
	}
	if err := os.Rename(f.Name(), path); err != nil {
		return err
	}
	return syncDir(filepath.Dir(path))
}

// RemoveFile removes a file durably, if there is one.
func RemoveFile(path string) error {
	err := os.Remove(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return errors.Join(err, syncDir(filepath.Dir(path)))
}

// makeDir is os.MkdirAll, and syncs each folder to which it adds one.
func makeDir(path string) error {
	parent := filepath.Dir(path)
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) || parent == path {
		return err
	}
	if err := makeDir(parent); err != nil {
		return err
	}
	if err := os.MkdirAll(path, 0o700); err != nil {
		return err
	}
	return syncDir(parent)
}

func syncDir(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(Sync(dir), dir.Close())
}
