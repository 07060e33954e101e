package repository

import (
	"cmp"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// headerName is the file that makes a location a repository.
const headerName = "repository"

// A ChainID is the name of a chain's folder, like 000002-20261226T230000Z-9f2c41aa. Later chains have higher numbers.
type ChainID string

const chainTimeLayout = "20060102T150405Z"

var chainPattern = regexp.MustCompile(`^\d{6}-\d{8}T\d{6}Z-[0-9a-f]{8}$`)

func newChainID(number int, created time.Time) ChainID {
	return ChainID(fmt.Sprintf("%06d-%s-%08x", min(number, 999_999), created.UTC().Format(chainTimeLayout), uint32(newFileID())))
}

func (id ChainID) number() int {
	n, _ := strconv.Atoi(string(id[:6])) // chainPattern has matched
	return n
}

func (id ChainID) created() instant {
	t, _ := time.Parse(chainTimeLayout, string(id[7:23])) // a date that does not exist counts as long ago
	return instantOf(t)
}

// A fileID keeps the files of different writers apart.
type fileID uint64

func newFileID() fileID {
	var b [8]byte
	_, _ = rand.Read(b[:]) // never fails
	return fileID(binary.BigEndian.Uint64(b[:]))
}

// An instant is a time in Unix nanoseconds, or 0 for none.
type instant int64

const lastInstant instant = 1<<63 - 1

// instantOf clamps t to the years 1970 to 2262.
func instantOf(t time.Time) instant { return instant(max(t.Sub(time.Unix(0, 0)), 1)) }

func (i instant) asTime() time.Time {
	if i == 0 {
		return time.Time{}
	}
	return time.Unix(0, int64(i)).UTC()
}

// A fileName has the fields of a name within a chain.
type fileName interface {
	// path returns the name without the chain's folder.
	path() string
}

func fullName(chain ChainID, name fileName) string { return string(chain) + "/" + name.path() }

type eventsName struct {
	after, upTo shard.Revision
	time        instant
	id          fileID
}

func (n eventsName) path() string {
	return fmt.Sprintf("events/%019d-%019d-%019d-%016x", n.after, n.upTo, n.time, n.id)
}

type overflowName struct {
	upTo shard.Revision
	id   fileID
}

func (n overflowName) path() string { return fmt.Sprintf("overflow/%019d-%016x", n.upTo, n.id) }

type rangeName struct {
	start shard.Revision
	id    fileID
}

func (n rangeName) path() string { return fmt.Sprintf("full/%019d/range-%016x", n.start, n.id) }

type manifestName struct {
	start   shard.Revision
	partial bool
	ranges  uint64
	time    instant
	id      fileID
}

func (n manifestName) path() string {
	kind := "manifest"
	if n.partial {
		kind = "partial"
	}
	return fmt.Sprintf("full/%019d/%s-%019d-%019d-%016x", n.start, kind, n.ranges, n.time, n.id)
}

// compare orders full backups. Those of an idle cluster begin at the same revision.
func (n manifestName) compare(o manifestName) int {
	return cmp.Or(cmp.Compare(n.start, o.start), cmp.Compare(n.time, o.time), cmp.Compare(n.id, o.id))
}

// An expiryName says that all before a full backup has expired. It has the fields that order that backup's manifest.
type expiryName struct {
	start shard.Revision // shard.MaxRevision if the whole chain has expired
	time  instant
	id    fileID
}

func (n expiryName) path() string {
	return fmt.Sprintf("expired/%019d-%019d-%016x", n.start, n.time, n.id)
}

func (n expiryName) firstKept() manifestName {
	return manifestName{start: n.start, time: n.time, id: n.id}
}

// A setbackName says that the clock went back at a revision. A search among the names of events would miss that.
type setbackName struct {
	revision shard.Revision
	from, to instant
	id       fileID
}

func (n setbackName) path() string {
	return fmt.Sprintf("setback/%019d-%019d-%019d-%016x", n.revision, n.from, n.to, n.id)
}

type stateName struct {
	section  string
	revision shard.Revision
	time     instant
	id       fileID
}

func (n stateName) path() string {
	return fmt.Sprintf("state/%s-%019d-%019d-%016x", n.section, n.revision, n.time, n.id)
}

// compare orders the files of one section.
func (n stateName) compare(o stateName) int {
	return cmp.Or(cmp.Compare(n.revision, o.revision), cmp.Compare(n.time, o.time), cmp.Compare(n.id, o.id))
}

// isUpTo reports whether the file is not later than a revision at a time. The time counts only within that revision.
func (n stateName) isUpTo(revision shard.Revision, t instant) bool {
	return n.revision < revision || (n.revision == revision && n.time <= t)
}

// parseName returns the fields of a name within a chain, or nil if no writer makes such a name.
func parseName(path string) fileName {
	fields := strings.FieldsFunc(path, func(r rune) bool { return r == '/' || r == '-' })
	if len(fields) < 3 {
		return nil
	}
	// A field that does not parse gives another path below.
	number := func(i int) uint64 { n, _ := strconv.ParseUint(fields[i], 10, 63); return n }
	revision := func(i int) shard.Revision { return shard.Revision(number(i)) }
	id, _ := strconv.ParseUint(fields[len(fields)-1], 16, 64)

	var name fileName
	switch folder, n := fields[0], len(fields); {
	case folder == "events" && n == 5 && revision(1) <= revision(2):
		name = eventsName{revision(1), revision(2), instant(number(3)), fileID(id)}
	case folder == "overflow" && n == 3:
		name = overflowName{revision(1), fileID(id)}
	case folder == "full" && n == 4:
		name = rangeName{revision(1), fileID(id)}
	case folder == "full" && n == 6:
		name = manifestName{revision(1), fields[2] == "partial", number(3), instant(number(4)), fileID(id)}
	case folder == "expired" && n == 4:
		name = expiryName{revision(1), instant(number(2)), fileID(id)}
	case folder == "setback" && n == 5:
		name = setbackName{revision(1), instant(number(2)), instant(number(3)), fileID(id)}
	case folder == "state" && n == 5:
		name = stateName{fields[1], revision(2), instant(number(3)), fileID(id)}
	}
	if name == nil || name.path() != path {
		return nil
	}
	return name
}

// ProbePrefix begins the names of files that only show whether the location can be written. A repository ignores them.
const ProbePrefix = "probe-writable"

// NewProbeName returns a name that no file has. Names sort by their times.
func NewProbeName(now time.Time) string {
	return fmt.Sprintf("%s-%016x-%016x", ProbePrefix, uint64(instantOf(now)), uint64(newFileID()))
}
