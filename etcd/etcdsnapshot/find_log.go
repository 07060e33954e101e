package etcdsnapshot

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"regexp"
)

// logPattern matches the files of a member's log and v2 store.
var logPattern = regexp.MustCompile(`(^|/)(wal/[0-9a-f]+-[0-9a-f]+\.wal|snap/[0-9a-f]+-[0-9a-f]+\.snap)$`)

// unpackedLogs keeps these files of an archive, which is read only once and may have them before the database.
type unpackedLogs struct {
	dir     string            // "": none is kept
	members map[string]string // the directories below dir, by their names in the input
}

func (u *unpackedLogs) wants(name string) bool { return u.dir != "" && logPattern.MatchString(name) }

func memberOf(name string) string { return path.Dir(path.Dir(name)) }

// unpack takes only what logPattern has checked from a name, so an archive cannot choose where it is written.
func (u *unpackedLogs) unpack(name string, content io.Reader) error {
	if u.members == nil {
		u.members = map[string]string{}
	}
	member := memberOf(name)
	if u.members[member] == "" {
		u.members[member] = filepath.Join(u.dir, fmt.Sprint(len(u.members)))
	}
	dir := filepath.Join(u.members[member], path.Base(path.Dir(name)))
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	f, err := os.OpenFile(filepath.Join(dir, path.Base(name)), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, content)
	if err = errors.Join(err, f.Close()); err != nil {
		return fmt.Errorf("unpack it into a temporary file (TMPDIR): %w", err)
	}
	return nil
}

// memberDir returns Reader.MemberDir for the database with a name in an input.
func (u *unpackedLogs) memberDir(input, name string) string {
	if dir := u.members[memberOf(name)]; dir != "" || input == "-" {
		return dir
	}
	file, err := filepath.Abs(filepath.Join(input, name))
	if err != nil {
		return ""
	}
	dir, err := filepath.EvalSymlinks(filepath.Dir(file))
	if err != nil || filepath.Base(dir) != "snap" {
		return ""
	}
	return filepath.Dir(dir)
}
