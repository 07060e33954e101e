package keyfile

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"

	"golang.org/x/text/encoding"

	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/shard"
)

// The choices of Options.
const None, Values, All, Kiloraft, CSV = "none", "values", "all", "kiloraft", "csv"

// Options are the flags that say what a file does not. Without them a record that has two readings is an error.
type Options struct {
	Base64      string // which of the fields key and value are base64: None, Values or All
	Escapes     string // Kiloraft or None
	Quotes      string // CSV if quotes enclose cells, or None if they are data
	EmptyValues bool   // an object without a value has an empty one
	AcceptPart  bool   // an export may lack its last record
	IsCSV       bool   // by its name, so an empty file has lost its header

	// Encoding is that of a file without a byte order mark. With nil, bytes that are not UTF-8 are an error.
	Encoding encoding.Encoding

	// Partial, unless it is nil, is set to why the answers of etcdctl look like a part of their range, or to "".
	Partial *string
}

var (
	errMaybeBase64 = errors.New("the text may be base64; pass --base64 values for an export of Consul or a []byte of " +
		"Go, --base64 all for keys and values of etcd, or --base64 none to store it as it is")
	errNoValue = errors.New("the value is missing, as after --keys-only; pass --empty-values to store an empty one")
)

// origin is what a record shows of the program that has written it. The highest one counts.
type origin uint8

const (
	plain    origin = iota // nothing
	exported               // by Kiloraft
	foreign                // it has a field that no export has
	encoder                // a program that is known to write base64
)

// originOf returns what the name of a field or a column shows.
func originOf(name string) origin {
	switch strings.ToLower(name) {
	case keyField, valueField, base64Field, leaseField, markField, "create_revision", "version", "":
		return plain
	case "flags", "mod_revision", "modrevision", "base64", "encoding":
		return encoder
	}
	return foreign
}

// converter turns the texts of one file into bytes.
type converter struct {
	Options
	begun bool // a record has had a value
}

// convert returns the record with the texts of the fields key and value.
func (c *converter) convert(key, value string, o origin) (r Record, err error) {
	if c.Base64 == "" && c.mayBeBase64(key, value, o) {
		return r, errMaybeBase64
	}
	c.begun = c.begun || value != ""
	if c.Base64 == Values || c.Base64 == All {
		return c.convertEncoded(key, valueField, value, o)
	}
	r.Value = []byte(value)
	r.Key, err = c.key(key, o)
	return r, err
}

// convertEncoded is convert for a value in a field that is known to be base64.
func (c *converter) convertEncoded(key, field, value string, o origin) (r Record, err error) {
	if r.Key, err = c.key(key, o); err == nil {
		r.Value, err = fromBase64(field, value)
	}
	return r, err
}

// mayBeBase64 needs a sign beside the alphabet, which many words fit. The content is one only up to the first value: in
// a long file some record would look encoded by chance.
func (c *converter) mayBeBase64(key, value string, o origin) bool {
	switch {
	case o == encoder:
		return isBase64(value) && (value != "" || isBase64(key))
	case o == exported || c.begun:
		return false
	}
	return (isEncodedText(key) && isBase64(value)) || (o == foreign && isEncodedText(value))
}

func isBase64(text string) bool {
	_, err := base64.StdEncoding.Strict().DecodeString(text)
	return err == nil
}

// isEncodedText reports whether text is the base64 of printable ASCII, and no word of four letters.
func isEncodedText(text string) bool {
	decoded, err := base64.StdEncoding.Strict().DecodeString(text)
	isBinary := func(r rune) bool { return r > '~' || (r < ' ' && !strings.ContainsRune("\t\r\n", r)) }
	return err == nil && (len(text) > 4 || strings.HasSuffix(text, "=")) && !bytes.ContainsFunc(decoded, isBinary)
}

func (c *converter) key(text string, o origin) ([]byte, error) {
	switch {
	case len(text) > len(`\xNN`)*shard.KeyBytesMax: // an error of ParseUserKey would quote all of it
		return nil, fmt.Errorf("the key has more than the limit of %s bytes", words.Count(shard.KeyBytesMax))
	case c.Base64 == All:
		return fromBase64(keyField, text)
	case c.hasEscapes(o):
		return shard.ParseUserKey(text)
	case c.Escapes == "" && strings.Contains(text, `\`):
		return nil, errMaybeEscaped("the key has a backslash", `read \\ and \xNN as on the command line`)
	}
	return []byte(text), nil
}

// cell returns the text of a cell of CSV. An export has no CR, unless its line ends were converted later.
func (c *converter) cell(text string, o origin) (string, error) {
	switch {
	case c.Escapes == "" && strings.Contains(text, "\r\n"):
		return "", errMaybeEscaped("a cell has CRLF", "store LF")
	case c.hasEscapes(o):
		return strings.ReplaceAll(unprotect(text), "\r\n", "\n"), nil
	case c.Escapes == "" && unprotect(text) != text:
		return "", errMaybeEscaped("a cell has a ' before a formula", "remove it, if `kv export` has added it")
	}
	return text, nil
}

func (c *converter) hasEscapes(o origin) bool {
	return c.Escapes == Kiloraft || (c.Escapes == "" && o == exported)
}

func errMaybeEscaped(finding, effect string) error {
	return fmt.Errorf("%s; give --escapes none to keep it, or --escapes kiloraft to %s", finding, effect)
}
