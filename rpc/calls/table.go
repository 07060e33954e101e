package calls

import (
	"bytes"
	"cmp"
	"math/bits"
	"net/netip"
	"slices"
	"strings"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	prefixBytesMax = 64
	prefixSegments = 2
	// textCharactersMax is what a line or a row keeps of a key or a name.
	textCharactersMax = 256
	keyBytesMax       = 4 * textCharactersMax
	// slowCall is the time from which a table takes a call for slow, and a send for blocked.
	slowCall = time.Second
	// others stands for what merged rows have given up. No prefix equals it.
	others = "*"
)

// prefixOf returns the start of a key up to a slash: "/registry/pods/" of "/registry/pods/default/web".
func prefixOf(key []byte) []byte {
	return firstSegments(key[:min(len(key), prefixBytesMax)], prefixSegments)
}

// firstSegments returns at most n segments of a key, each with its slash.
func firstSegments(key []byte, n int) []byte {
	end := len(key) - len(bytes.TrimPrefix(key, []byte("/")))
	for range n {
		end += bytes.IndexByte(key[end:], '/') + 1
	}
	return key[:end]
}

// source is one caller's calls of one method.
type source struct {
	host                      netip.Addr // not valid: a Unix socket
	user, certificate, method string
}

type rowKey struct {
	source
	prefix string
}

// otherCallers is the row of all that have none of their own.
var otherCallers = rowKey{source{method: others}, others}

type sums struct {
	calls, errors, failedCompares uint64
	requestBytes, responseBytes   uint64
	took, longest                 time.Duration
	slow                          secondSet // in which a slow call for keys was open
	watches                       uint64    // open at one time
	unread                        time.Duration
}

func (s *sums) add(more *sums) {
	s.calls += more.calls
	s.errors += more.errors
	s.failedCompares += more.failedCompares
	s.requestBytes += more.requestBytes
	s.responseBytes += more.responseBytes
	s.took += more.took
	s.longest = max(s.longest, more.longest)
	s.watches += more.watches
	s.unread = max(s.unread, more.unread)
	s.slow |= more.slow
}

// secondSet has a bit for each second, and wraps around after 64.
type secondSet uint64

func secondsOf(began, took time.Duration) secondSet {
	return secondSet(bits.RotateLeft64(1<<(took.Round(time.Second)/time.Second)-1, int(began/time.Second%64)))
}

// measures are the ways in which a row may be large. Most culprits lead in only one.
var measures = []func(*sums) uint64{
	func(s *sums) uint64 { return uint64(s.took) },
	func(s *sums) uint64 { return s.calls },
	func(s *sums) uint64 { return s.responseBytes },
	func(s *sums) uint64 { return s.requestBytes },
	func(s *sums) uint64 { return s.watches },
	func(s *sums) uint64 { return uint64(s.unread) },
	func(s *sums) uint64 { return uint64(s.longest) },
	func(s *sums) uint64 { return s.errors + s.failedCompares },
}

// table has the sums of some time.
type table map[rowKey]*sums

func (t table) row(key rowKey) *sums {
	s := t[key]
	if s == nil {
		s = new(sums)
		t[key] = s
	}
	return s
}

// merge adds a table of another time, or of other calls. A watch that is open at both times must count once.
func (t table) merge(other table) {
	for key, more := range other {
		s := t.row(key)
		watches := max(s.watches, more.watches)
		s.add(more)
		s.watches = watches
	}
}

// trimmed returns a table with the same sums in at most n rows. It consumes t. A quarter of the rows are for callers
// that spread their load over many prefixes.
func (t table) trimmed(n int) table {
	if len(t) <= n {
		return t
	}
	kept, byCaller := table{}, table{}
	t.moveLargest(kept, n*3/4)
	for key, s := range t {
		byCaller.row(rowKey{key.source, others}).add(s)
	}
	byCaller.moveLargest(kept, n-1)
	for _, s := range byCaller {
		kept.row(otherCallers).add(s)
	}
	return kept
}

// moveLargest moves rows to target until that has n: the largest by each measure, then the second largest, and so on.
func (t table) moveLargest(target table, n int) {
	type ranked struct {
		key  *rowKey
		size uint64
	}
	rankings := make([][]ranked, len(measures))
	for key, s := range t {
		for i, measure := range measures {
			if size := measure(s); size > 0 {
				rankings[i] = append(rankings[i], ranked{&key, size})
			}
		}
	}
	for _, ranking := range rankings {
		slices.SortFunc(ranking, func(a, b ranked) int { return cmp.Compare(b.size, a.size) })
	}
	for rank := range n {
		for _, ranking := range rankings {
			if rank >= len(ranking) || len(target) == n {
				continue
			}
			if key := *ranking[rank].key; t[key] != nil {
				target.row(key).add(t[key])
				delete(t, key)
			}
		}
	}
}

func describeRow(key rowKey, s *sums) *pb.CallerRow {
	host := "local"
	if key == otherCallers {
		host = others
	} else if key.host.IsValid() {
		host = key.host.String()
	}
	return &pb.CallerRow{
		Host: host, User: text(key.user), Certificate: text(key.certificate),
		Method: shortMethod(key.method), Prefix: text(key.prefix),
		Calls: s.calls, Errors: s.errors, FailedCompares: s.failedCompares,
		Seconds: s.took.Seconds(), MaxSeconds: s.longest.Seconds(),
		SlowSeconds:  uint32(bits.OnesCount64(uint64(s.slow))),
		RequestBytes: s.requestBytes, ResponseBytes: s.responseBytes,
		Watches: s.watches, UnreadSeconds: s.unread.Seconds(),
	}
}

// shortMethod turns "etcdserverpb.KV/Put" into "KV/Put".
func shortMethod(method string) string { return method[strings.LastIndexByte(method, '.')+1:] }

// text cuts a caller's text, and escapes it as the command line does.
func text[T string | []byte](s T) string {
	return shard.AbbreviateUserKey([]byte(s), textCharactersMax)
}
