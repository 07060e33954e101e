package repository

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/kiloraft/kiloraft/backup/location"
	"github.com/kiloraft/kiloraft/backup/repository/internal/envelope"
	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/shard"
)

// A Repository is the backups of one cluster, and of those that were restored from them (heirs.go). It is safe for concurrent use.
type Repository struct {
	location location.Location
	key      *Key
	header   header
	writer   shard.ClusterID // that backs up through it; zero for a reader
}

// header is the payload of the file headerName. That file is never encrypted, so that its checksum
// tells damage from a wrong key.
type header struct {
	cluster  shard.ClusterID
	created  instant
	keyCheck []byte // empty without encryption
}

func (h header) appendTo(b []byte) []byte {
	b = binary.AppendUvarint(append(b, h.cluster[:]...), uint64(h.created))
	return codec.AppendBytes(b, h.keyCheck)
}

func (h header) seal() ([]byte, error) {
	return envelope.Seal(nil, headerName, h.appendTo(newPayload()))
}

func decodeHeader(r *codec.Reader) (h header) {
	copy(h.cluster[:], r.Take(uint64(len(h.cluster))))
	h.created = readInstant(r)
	h.keyCheck = r.Bytes()
	return h
}

// checkOf returns the keyCheck for a key. It also authenticates the other fields.
func (h header) checkOf(key *Key) []byte {
	if key == nil {
		return nil
	}
	h.keyCheck = nil
	mac := hmac.New(sha256.New, key.secret)
	mac.Write(h.appendTo([]byte("kiloraft backup repository")))
	return mac.Sum(nil)
}

// Open opens a repository, and writes nothing. It fails with ErrNoRepository, ErrKeyMissing, ErrWrongKey,
// ErrNotEncrypted, ErrNewerFormat, ErrDamaged or an error of the location.
func Open(ctx context.Context, l location.Location, key *Key) (*Repository, error) {
	h, err := readHeader(ctx, l)
	if isMissing(err) {
		var other string
		if other, err = findOtherFile(ctx, l); err != nil {
			return nil, err
		}
		h, err = readHeader(ctx, l) // another process may have begun meanwhile
		if chain, _, _ := strings.Cut(other, "/"); isMissing(err) && !chainPattern.MatchString(chain) {
			return nil, noRepository(l, other)
		}
	}
	switch {
	case err != nil:
		return nil, withRepair(err)
	case key == nil && len(h.keyCheck) > 0:
		return nil, refuse(ErrKeyMissing, "the repository at %v is encrypted, but no key was provided", l)
	case key != nil && len(h.keyCheck) == 0:
		return nil, refuse(ErrNotEncrypted, "a key was provided, but the repository at %v is not encrypted", l)
	case !hmac.Equal(h.keyCheck, h.checkOf(key)):
		return nil, refuse(ErrWrongKey, "wrong key: the repository at %v is encrypted with another one", l)
	}
	return &Repository{location: l, key: key, header: h}, nil
}

func noRepository(l location.Location, otherFile string) error {
	if otherFile == "" {
		return refuse(ErrNoRepository, "there is no backup repository at %v", l)
	}
	return refuse(errors.Join(ErrNoRepository, ErrNotEmpty), "%v is not a backup repository and is not empty: "+
		"it contains %q", l, otherFile)
}

// Create opens the repository of a cluster for writing, and makes it first if the location is empty. Besides
// the errors of Open it fails with ErrNotEmpty and ErrForeign.
//
// Two processes may both write the first file. That is harmless if they agree on cluster and key, because no
// other file depends on the rest. Otherwise the one that was overwritten fails here, or in its next Check or Survey.
func Create(ctx context.Context, l location.Location, key *Key, cluster shard.ClusterID, now time.Time) (*Repository, error) {
	r, err := Open(ctx, l, key)
	if errors.Is(err, ErrNoRepository) && !errors.Is(err, ErrNotEmpty) {
		failure := writeHeader(ctx, l, key, header{cluster: cluster, created: instantOf(now)})
		if failure != nil && !errors.Is(failure, location.ErrDenied) { // a write-once bucket denies the second of two
			return nil, failure
		}
		if r, err = Open(ctx, l, key); err != nil && failure != nil {
			return nil, failure
		}
	}
	if err == nil {
		r.writer, err = cluster, r.checkCluster(cluster)
	}
	if err != nil {
		return nil, err
	}
	return r, nil
}

// checkCluster fails with ErrForeign unless the repository belongs to the cluster.
func (r *Repository) checkCluster(cluster shard.ClusterID) error {
	if r.header.cluster == cluster {
		return nil
	}
	return refuse(ErrForeign, "the repository at %v belongs to another cluster: %v, not %v", r, r.header.cluster, cluster)
}

// Check fails unless the location still has this repository. A folder that was unmounted or emptied does not.
func (r *Repository) Check(ctx context.Context) error {
	current, err := Open(ctx, r.location, r.key)
	if err != nil {
		return err
	}
	return current.checkCluster(r.header.cluster)
}

// ClusterID returns the cluster that is backed up.
func (r *Repository) ClusterID() shard.ClusterID { return r.header.cluster }

// Encrypted reports whether the repository has a key.
func (r *Repository) Encrypted() bool { return r.key != nil }

// String returns the location.
func (r *Repository) String() string { return r.location.String() }

func writeHeader(ctx context.Context, l location.Location, key *Key, h header) error {
	h.keyCheck = h.checkOf(key)
	file, err := h.seal()
	if err != nil {
		return err
	}
	return l.Put(ctx, headerName, file)
}

func readHeader(ctx context.Context, l location.Location) (header, error) {
	file, err := fetch(ctx, l, headerName)
	if err != nil {
		return header{}, err
	}
	payload, err := envelope.Open(nil, headerName, file)
	if err != nil {
		return header{}, &DamageError{File: headerName, Reason: err.Error()}
	}
	return fromPayload(headerName, payload, decodeHeader)
}

// findOtherFile returns a file of a location, or "" if it has none but those that systems leave everywhere.
func findOtherFile(ctx context.Context, l location.Location) (string, error) {
	for file, err := range l.List(ctx, "") {
		if err != nil || !isClutter(file.Name) {
			return file.Name, err
		}
	}
	return "", nil
}

func isClutter(name string) bool {
	top, _, _ := strings.Cut(name, "/")
	return location.CheckName(name) != nil ||
		slices.Contains([]string{"lost+found", "System Volume Information", "$RECYCLE.BIN", "@eaDir", "#recycle"}, top) ||
		slices.Contains([]string{"Thumbs.db", "desktop.ini"}, path.Base(name))
}
