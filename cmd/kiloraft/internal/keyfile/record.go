package keyfile

import (
	"encoding/base64"
	"errors"
	"fmt"
	"strings"

	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/shard"
)

// The names of fields and columns.
const keyField, valueField, base64Field, leaseField = "key", "value", "value_base64", "lease"

// Record is a key of a file.
type Record struct {
	Key, Value []byte
	Leased     bool // it had a lease or an expiry when it was exported
	Line       int  // on which it begins
}

// isLease reports whether the text of a field or cell names a lease.
func isLease(text string) bool { return strings.Trim(text, `"0 `) != "" }

// LineError is what is wrong with a line of a file.
type LineError struct {
	Line int
	Err  error
}

func (e *LineError) Error() string { return fmt.Sprintf("line %d: %v", e.Line, e.Err) }
func (e *LineError) Unwrap() error { return e.Err }

var (
	errNotUTF8 = errors.New("the text is not UTF-8; save the file as UTF-8, or name its encoding, " +
		"like --encoding windows-1252")
	errTwoValues = errors.New("there is both a value and a value_base64; remove one")
)

// check refuses what no cluster would take.
func (r *Record) check() error {
	tooLong := func(what string, bytes, limit int) error {
		return fmt.Errorf("the %s has %s bytes, the limit is %s", what, words.Count(bytes), words.Count(limit))
	}
	switch {
	case len(r.Key) == 0:
		return errors.New("the key is missing or empty")
	case len(r.Key) > shard.KeyBytesMax:
		return tooLong(keyField, len(r.Key), shard.KeyBytesMax)
	case len(r.Value) > shard.ValueBytesMax:
		return tooLong(valueField, len(r.Value), shard.ValueBytesMax)
	}
	return nil
}

func fromBase64(field, text string) ([]byte, error) {
	b, err := base64.StdEncoding.DecodeString(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", field, err)
	}
	return b, nil
}
