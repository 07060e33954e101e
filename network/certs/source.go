package certs

import (
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/access/revocation"
	"github.com/kiloraft/kiloraft/shard"
)

// checkEvery is the shortest time between two checks of the files.
const checkEvery = 2 * time.Second

// Source has the certificate of one node, client or port, and reloads it when its files change. It is
// safe for concurrent use.
type Source struct {
	paths []string // of the files that load reads
	load  func(now time.Time) (*bundle, error)
	log   *slog.Logger
	now   func() time.Time
	peers *PeerConfig // nil unless it is of OpenPeer
	open  openConns

	revoked atomic.Pointer[revocation.List] // see SetRevoked

	mu       sync.Mutex
	checked  time.Time   // when the files were checked
	stamps   []fileStamp // of current
	failed   []fileStamp // of the last files that were not valid, which is logged
	current  *bundle
	remindAt time.Time // see LogExpiry
}

// fileStamp changes when its file changes.
type fileStamp struct {
	exists   bool
	modified time.Time
	bytes    int64
	mode     fs.FileMode
}

// OpenNode loads a node's certificate, which must be valid and name host, the host at which others
// reach the node. log must not be nil.
func OpenNode(dir, host string, log *slog.Logger) (*Source, error) {
	return open(dir, nodeName, host, log, time.Now)
}

// OpenClient loads the certificate of the named client, or of the only one in the folder if name
// is "". A folder without any may have the files of one of etcd's members. log gets a message when it is reloaded.
func OpenClient(dir, name string, log *slog.Logger) (*Source, error) {
	if name == "" {
		names, err := ClientNames(dir)
		switch {
		case err != nil:
			return nil, err
		case len(names) == 0:
			if cfg, ok := peerIn(dir); ok {
				return OpenPeer(cfg, log)
			}
			return nil, invalidFile(dir, "has no certificate of a client; kiloraft cert create-client NAME makes one")
		case len(names) > 1:
			return nil, &SeveralClientsError{Dir: dir, Names: names}
		}
		name = names[0]
	}
	if !clientNames.MatchString(name) { // it is part of a path
		return nil, &shard.InvalidError{Field: "client", Reason: "is not a valid name of a client"}
	}
	return open(dir, clientPrefix+name, "", log, time.Now)
}

// SeveralClientsError: the folder has certificates of several clients, and no name was given.
type SeveralClientsError struct {
	Dir   string
	Names []string // in order
}

func (e *SeveralClientsError) Error() string {
	return e.Dir + " holds the certificates of several clients, " + strings.Join(e.Names, ", ") + "; name one"
}

func open(dir, name, host string, log *slog.Logger, now func() time.Time) (*Source, error) {
	paths := []string{certFile(dir, caName), certFile(dir, name), keyFile(dir, name)}
	return newSource(paths, func(now time.Time) (*bundle, error) { return load(dir, name, host, now) }, log, now)
}

func newSource(paths []string, load func(time.Time) (*bundle, error), log *slog.Logger, now func() time.Time) (*Source, error) {
	s := &Source{paths: paths, load: load, log: log, now: now}
	s.checked, s.stamps = s.now(), s.readStamps()
	var err error
	if s.current, err = load(s.now()); err != nil {
		return nil, err
	}
	s.logExpiryLocked()
	return s, nil
}

// Identity returns the owner of the certificate.
func (s *Source) Identity() Identity { return s.bundle().identity }

// bundle returns the certificates for a handshake that begins now. It checks the files if
// checkEvery has passed.
func (s *Source) bundle() *bundle {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.now()
	if now.Sub(s.checked) < checkEvery {
		return s.current
	}
	s.checked = now
	found := s.readStamps()
	if slices.Equal(found, s.stamps) {
		return s.current
	}
	b, err := s.reloadLocked(now)
	switch {
	case err == nil:
		s.current, s.stamps, s.failed = b, found, nil
		s.log.Info("certificates reloaded", "file", b.file, "identity", b.identity, "until", b.cert.Leaf.NotAfter, "authorities", b.trusted)
		s.logExpiryLocked()
	case !slices.Equal(found, s.failed):
		// Logged once. The files are tried again at the next check.
		s.failed = found
		s.log.Error("the new certificates are invalid; continuing to use the old ones", "err", err)
	}
	return s.current
}

// reloadLocked loads the files. It accepts an expired certificate if that is the one in use. Connections outlast it,
// and the files may have changed to revoke one of them or to remove its authority.
func (s *Source) reloadLocked(now time.Time) (*bundle, error) {
	b, err := s.load(now)
	if expired := s.current.expires(); err != nil && now.After(expired) {
		if b, err := s.load(expired); err == nil && b.cert.Leaf.Equal(s.current.cert.Leaf) {
			return b, nil
		}
	}
	return b, err
}

// readStamps returns the stamps of all files.
func (s *Source) readStamps() []fileStamp {
	found := make([]fileStamp, len(s.paths))
	for i, path := range s.paths {
		if info, err := os.Stat(path); err == nil {
			found[i] = fileStamp{exists: true, modified: info.ModTime(), bytes: info.Size(), mode: info.Mode()}
		} else if !errors.Is(err, fs.ErrNotExist) {
			found[i] = fileStamp{modified: s.checked} // differs each time, so the file is read, which returns the error
		}
	}
	return found
}
