package redact

import (
	"bytes"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"slices"
	"sort"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/listing"
)

const (
	labelStart = "(hidden"
	// Hidden stands for a text, or for a key whose order does not matter.
	Hidden = labelStart + ")"
)

// IsHidden reports whether a key of a response is a label.
func IsHidden(key []byte) bool { return bytes.Contains(key, []byte(labelStart)) }

// Filter hides what the caller of one request may not read. A nil *Filter hides nothing.
type Filter struct {
	rights *auth.Rights
	// named has the texts and keys of the request, and the ends of the keys as prefixes. The caller knows them.
	named map[string]bool
	// echoes lets texts quote what is named. That is for errors only: other texts may name a hot key.
	echoes bool
	// namesLabel: the request has a label in place of a key.
	namesLabel bool
	// gaps are the spans that the caller may not read, in order. The last one may be unbounded, with an empty end.
	gaps []gap
}

type gap struct{ start, end string }

// NewFilter returns nil if the rights allow reading all keys. Nil rights allow none, and the request may be nil.
func NewFilter(rights *auth.Rights, request proto.Message) *Filter {
	if rights.Allows(auth.Read, nil, nil) {
		return nil
	}
	f := &Filter{rights: rights, named: map[string]bool{}, gaps: []gap{{}}}
	for start, end := range rights.Readable() {
		f.gaps[len(f.gaps)-1].end = string(start)
		if end != nil {
			f.gaps = append(f.gaps, gap{start: string(end)})
		}
	}
	if request == nil {
		return f
	}
	Rewrite(request.ProtoReflect(), func(field protoreflect.FieldDescriptor, value string) string {
		f.named[value] = true
		if key := []byte(value); field.Kind() == protoreflect.BytesKind {
			f.named[string(listing.PrefixEnd(key))] = true
			f.namesLabel = f.namesLabel || (IsHidden(key) && !f.mayRead(value))
		}
		return value
	})
	return f
}

// CheckRequest refuses a request with a key that was copied from a filtered response. It would change something else
// than its sender means, or report that there is nothing to change.
func (f *Filter) CheckRequest() error {
	if f == nil || !f.namesLabel {
		return nil
	}
	return &shard.InvalidError{Field: "key", Reason: "stands for one that the user may not read; " +
		"pass the key itself, or ask a user who may read it"}
}

func (f *Filter) mayRead(key string) bool {
	return key == "" || f.rights.AllowsKey(auth.Read, []byte(key))
}

// Message returns a filtered copy. A response may share its parts with the state of the node.
func (f *Filter) Message(m proto.Message) proto.Message {
	if f == nil {
		return m
	}
	m = proto.Clone(m)
	var bounds []string // that are hidden
	Rewrite(m.ProtoReflect(), func(field protoreflect.FieldDescriptor, value string) string {
		if class := ClassOf(field); class == Bound || class == FullBound {
			if _, key := splitKeyspace(class, value); !f.shows(class, key) {
				bounds = append(bounds, key)
			}
		}
		return value
	})
	slices.Sort(bounds)
	bounds = slices.Compact(bounds)
	Rewrite(m.ProtoReflect(), func(field protoreflect.FieldDescriptor, value string) string {
		return f.value(ClassOf(field), value, bounds)
	})
	return m
}

func splitKeyspace(class Class, value string) (keyspace, key string) {
	if class.HasKeyspace() && value != "" {
		return value[:1], value[1:]
	}
	return "", value
}

// shows reports whether a key stays. Only a boundary stays for being named: a caller could otherwise test guesses
// against the hot keys.
func (f *Filter) shows(class Class, key string) bool {
	return f.mayRead(key) || (f.named[key] && (class == Bound || class == FullBound))
}

func (f *Filter) value(class Class, value string, bounds []string) string {
	switch class {
	case Public, Internal, Name:
		return value
	case Text:
		return f.Text(value)
	case Secret:
		return ""
	case KeyText:
		if value == "*" || f.mayReadFormatted(value) {
			return value
		}
	case Key, FullKey, Bound, FullBound, FullCursor:
		keyspace, key := splitKeyspace(class, value)
		if keyspace == string(rune(shard.SystemKeyspace)) && class != FullBound {
			return keyspace + Hidden // a record's key may have a user's prefix, whatever the rights
		}
		if f.shows(class, key) {
			return value
		}
		return keyspace + f.label(class, key, bounds)
	}
	return Hidden
}

// label returns "(hidden-07)" for the seventh hidden boundary, and "(hidden-07+)" for another key between that and the
// next. If the caller may read keys below it, the label begins with the end of these, which puts it in their order:
// "app0<(hidden-07)".
func (f *Filter) label(class Class, key string, bounds []string) string {
	label := labelStart
	rank, isBound := slices.BinarySearch(bounds, key)
	digits := len(strconv.Itoa(len(bounds)))
	switch {
	case isBound && (class == Bound || class == FullBound):
		label += fmt.Sprintf("-%0*d", digits, rank+1)
	case isBound:
		label += fmt.Sprintf("-%0*d+", digits, rank+1)
	case len(bounds) > 0:
		label += fmt.Sprintf("-%0*d+", digits, rank)
	}
	if class == FullCursor {
		label += "+" + fingerprint(key)
	}
	g := f.gaps[sort.Search(len(f.gaps), func(i int) bool { return f.gaps[i].start > key })-1]
	return g.place(label + ")")
}

// place puts a label into the gap. "(hidden)" is above "!", so it gets a zero byte in front if the gap ends there.
func (g gap) place(label string) string {
	if g.start != "" {
		label = "<" + label
	}
	zeros := 0
	for g.end != "" && zeros <= len(g.end)-len(g.start) && g.start+strings.Repeat("\x00", zeros)+label >= g.end {
		zeros++
	}
	return g.start + strings.Repeat("\x00", zeros) + label
}

// fingerprintKey keeps callers from testing guesses against a fingerprint.
var fingerprintKey = []byte(rand.Text())

// fingerprint returns a few digits that are the same for the same key while the process runs.
func fingerprint(key string) string {
	mac := hmac.New(sha256.New, fingerprintKey)
	mac.Write([]byte(key))
	return fmt.Sprintf("%.4x", mac.Sum(nil))
}
