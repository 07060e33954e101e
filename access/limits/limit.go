package limits

import (
	"cmp"
	"fmt"
	"math"
	"strings"
	"unicode/utf8"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	// PrefixBytesMax keeps the largest Set at about 1 MiB. Every node reads it whole after every change.
	PrefixBytesMax = 1 << 10
	// QuotaMax bounds Limit.Keys and Limit.Bytes, so that they fit an int64.
	QuotaMax = math.MaxInt64
	// RateMax bounds Limit.Rate.
	RateMax = 1_000_000_000
)

// Target is what a limit applies to. Exactly one field is not empty.
type Target struct {
	Prefix string // any bytes with which user keys begin, without the keyspace's byte
	User   string // who need not exist
}

// Limit bounds what a target may use. A bound of 0 is no bound.
type Limit struct {
	Target
	Keys  uint64 // only of a prefix
	Bytes uint64 // of keys and their newest values; only of a prefix
	Rate  uint64 // requests per second on each node
}

// HasQuota reports whether the limit bounds keys or bytes.
func (l Limit) HasQuota() bool { return l.Keys != 0 || l.Bytes != 0 }

// Check returns an InvalidError unless a Set may have the limit.
func (l Limit) Check() error {
	if err := l.Target.Check(); err != nil {
		return err
	}
	switch {
	case l.User != "" && l.HasQuota():
		return invalidf("limit", "of a user can only be a rate; give the keys and bytes to a prefix")
	case !l.HasQuota() && l.Rate == 0:
		return invalidf("limit", "of %v would bound nothing; `kiloraft limit remove %s` removes a limit", l.Target, l.Argument())
	case l.Keys > QuotaMax || l.Bytes > QuotaMax:
		return invalidf("limit", "has more keys or bytes than %s", words.Count(uint64(QuotaMax)))
	case l.Rate > RateMax:
		return invalidf("rate", "is %s, the most is %s", words.Count(l.Rate), words.Count(RateMax))
	}
	return nil
}

// Check returns an InvalidError unless a limit may have the target.
func (t Target) Check() error {
	switch {
	case t.Prefix == "" && t.User == "":
		return invalidf("limit", "needs a prefix of at least 1 byte, or a user")
	case t.Prefix != "" && t.User != "":
		return invalidf("limit", "is for a prefix or for a user, not for both")
	case len(t.Prefix) > PrefixBytesMax:
		return invalidf("prefix", "has %s bytes, the most is %s", words.Count(len(t.Prefix)), words.Count(PrefixBytesMax))
	case len(t.User) > auth.NameBytesMax || !utf8.ValidString(t.User):
		return invalidf("user", "must be UTF-8 of at most %d bytes", auth.NameBytesMax)
	}
	return nil
}

func invalidf(field, format string, args ...any) error {
	return &shard.InvalidError{Field: field, Reason: fmt.Sprintf(format, args...)}
}

// Span returns the full keys that begin with the prefix, in new slices. The target must be a prefix.
func (t Target) Span() shard.Span {
	start, end := shard.UserKey([]byte(t.Prefix)), shard.UserKey([]byte(t.Prefix))
	for end[len(end)-1] == 0xff { // the keyspace's byte ends this
		end = end[:len(end)-1]
	}
	end[len(end)-1]++
	return shard.Span{Start: start, End: end}
}

// Borders returns the full keys at which shards must start so that none has keys both with and without the prefix. A user has none.
func (t Target) Borders() [][]byte {
	if t.Prefix == "" {
		return nil
	}
	span := t.Span()
	if !shard.UserSpan().Contains(span.End) {
		return [][]byte{span.Start}
	}
	return [][]byte{span.Start, span.End}
}

// String returns `prefix "a/"` or `user "bob"`, for messages. It escapes like shard.FormatUserKey, and cuts a long text.
func (t Target) String() string {
	const charactersMax = 100
	if t.User != "" {
		return "user " + shard.QuoteUserKey([]byte(t.User), charactersMax)
	}
	return "prefix " + shard.QuoteUserKey([]byte(t.Prefix), charactersMax)
}

// Argument returns the words that name the target to `kiloraft limit`, quoted for a shell. Flags may follow them.
func (t Target) Argument() string {
	if t.User != "" {
		return "--for-user " + argument(t.User)
	}
	return argument(t.Prefix)
}

func argument(name string) string {
	text := shard.EscapeQuotes(shard.FormatUserKey([]byte(name)))
	if rest, likeFlag := strings.CutPrefix(text, "-"); likeFlag {
		text = `\x2d` + rest
	}
	return words.ShellQuote(text)
}

// compare orders prefixes before users, and each by their bytes.
func (t Target) compare(other Target) int {
	return cmp.Or(strings.Compare(t.User, other.User), strings.Compare(t.Prefix, other.Prefix))
}
