package certs

import (
	"io/fs"
	"syscall"
	"testing"
	"time"
)

// fileInfo is a file with a mode and an owner.
type fileInfo struct {
	mode  fs.FileMode
	owner uint32
}

func (f fileInfo) Name() string       { return "node.key" }
func (f fileInfo) Size() int64        { return 1 }
func (f fileInfo) Mode() fs.FileMode  { return f.mode }
func (f fileInfo) ModTime() time.Time { return time.Time{} }
func (f fileInfo) IsDir() bool        { return false }
func (f fileInfo) Sys() any           { return &syscall.Stat_t{Uid: f.owner} }

func TestIsPrivate(t *testing.T) {
	for _, c := range []struct {
		file fileInfo
		user int
		want bool
	}{
		{fileInfo{0o600, 1000}, 1000, true},
		{fileInfo{0o400, 0}, 0, true},
		{fileInfo{0o440, 0}, 1000, true}, // a secret of Kubernetes
		{fileInfo{0o640, 0}, 1000, true},
		{fileInfo{0o440, 0}, 0, false},
		{fileInfo{0o440, 1000}, 1000, false},
		{fileInfo{0o444, 0}, 1000, false},
		{fileInfo{0o660, 0}, 1000, false},
	} {
		if got := isPrivate(c.file, c.user); got != c.want {
			t.Errorf("mode %v of user %d for user %d: %t", c.file.mode, c.file.owner, c.user, got)
		}
	}
}
