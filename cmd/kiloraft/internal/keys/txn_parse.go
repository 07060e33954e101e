package keys

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/internal/input"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	txnBlanks   = " \t\r\n"  // between words
	txnDots     = ".."       // between the bounds of a range
	txnToEnd    = "--to-end" // for the END of a deleted range that has none
	txnAll      = "--all"    // for a deleted range without bounds
	txnWordsMax = 10         // no line of a batch has as many

	// txnBytesMax is the size of the largest batch if each byte is written \xNN.
	txnBytesMax = 4 * shard.RequestBytesMax
)

// txnSections are the parts of a batch in their order.
var txnSections = []string{"if", "then", "else"}

// parseTxn returns the batch in text, which is JSON if it begins with a brace. Errors name the place.
func parseTxn(text []byte) (client.BatchRequest, error) {
	if len(text) > txnBytesMax {
		return client.BatchRequest{}, fmt.Errorf("the input has more than %s bytes, which no batch needs", words.Count(txnBytesMax))
	}
	text, err := input.DecodeText(text)
	if err != nil {
		return client.BatchRequest{}, fmt.Errorf("the input %w", err)
	}
	if bytes.HasPrefix(bytes.TrimLeft(text, txnBlanks), []byte("{")) {
		return parseTxnJSON(text)
	}
	p := txnParser{section: -1}
	number := 0
	for line := range bytes.Lines(text) {
		number++
		if err := p.addLine(string(line)); err != nil {
			return client.BatchRequest{}, fmt.Errorf("line %d: %w", number, err)
		}
	}
	return p.finish()
}

// txnParser collects the elements of a batch.
type txnParser struct {
	batch   client.BatchRequest
	section int // index in txnSections; -1 before the first one
}

// addLine adds what a line of text says.
func (p *txnParser) addLine(line string) error {
	words, err := splitTxnLine(line)
	if err != nil || len(words) == 0 {
		return err
	}
	section := slices.IndexFunc(txnSections, words[0].is)
	switch {
	case section >= 0 && len(words) > 1:
		return fmt.Errorf(`%q stands alone on its line; a key of this name is in quotes`, words[0].text)
	case section >= 0 && section <= p.section:
		return fmt.Errorf(`%q follows %q; the order is "if", "then", "else", each at most once`, txnSections[section], txnSections[p.section])
	case section >= 0:
		p.section = section
		return nil
	case p.section < 0:
		return fmt.Errorf(`%q stands before "if" and "then"; write a line "if" before conditions, and "then" before operations`, words[0].text)
	}
	return p.add(
		func() (client.Compare, error) { return newTxnCompare(words) },
		func() (client.BatchOp, error) { return newTxnOperation(words) })
}

// add adds an element to the section: what compare returns to the conditions, or what operation returns.
func (p *txnParser) add(compare func() (client.Compare, error), operation func() (client.BatchOp, error)) error {
	b := &p.batch
	if lengths := [...]int{len(b.Compares), len(b.Then), len(b.Else)}; lengths[p.section] == shard.BatchListMax {
		return fmt.Errorf("a batch has at most %s entries in %q", words.Count(shard.BatchListMax), txnSections[p.section])
	}
	if txnSections[p.section] == "if" {
		c, err := compare()
		b.Compares = append(b.Compares, c)
		return err
	}
	o, err := operation()
	if txnSections[p.section] == "then" {
		b.Then = append(b.Then, o)
	} else {
		b.Else = append(b.Else, o)
	}
	return err
}

func (p *txnParser) finish() (client.BatchRequest, error) {
	if len(p.batch.Then)+len(p.batch.Else) == 0 {
		return client.BatchRequest{}, errors.New(`the batch has no operations; they follow "then"`)
	}
	return p.batch, nil
}

// txnWord is a word of a line.
type txnWord struct {
	text   string // with the escapes of keys
	quoted bool   // then it is a key or a value
}

func (w txnWord) is(keyword string) bool { return !w.quoted && w.text == keyword }

// splitTxnLine returns the words of a line before a comment.
func splitTxnLine(line string) (words []txnWord, err error) {
	for {
		line = strings.TrimLeft(line, txnBlanks)
		switch {
		case line == "" || line[0] == '#':
			return words, nil
		case len(words) == txnWordsMax:
			return nil, errors.New("it has more words than any condition or operation; a key or value with spaces is in double quotes")
		}
		word := txnWord{quoted: line[0] == '"'}
		if word.quoted {
			word.text, line, err = cutQuotedWord(line[1:])
		} else {
			end := strings.IndexAny(line, txnBlanks)
			if end < 0 {
				end = len(line)
			}
			word.text, line = line[:end], line[end:]
			if strings.Contains(word.text, `"`) {
				err = fmt.Errorf(`%s has a quote in it; put all of it in double quotes, and write \" for the quote`, word.text)
			}
		}
		if err != nil {
			return nil, err
		}
		words = append(words, word)
	}
}

// cutQuotedWord returns a word whose opening quote was cut off, and the rest of its line.
func cutQuotedWord(line string) (text, rest string, err error) {
	var b strings.Builder
	for i := 0; i < len(line); i++ {
		switch {
		case line[i] == '"':
			rest = line[i+1:]
			if rest != "" && !strings.Contains(txnBlanks, rest[:1]) {
				return "", "", fmt.Errorf(`"%s" is followed by more than a space; a quote within quotes is written \"`, b.String())
			}
			return b.String(), rest, nil
		case line[i] == '\\' && i+1 < len(line):
			i++
			if line[i] != '"' {
				b.WriteByte('\\')
			}
		}
		b.WriteByte(line[i])
	}
	return "", "", errors.New(`a closing quote is missing; a line break in a value is written \x0a`)
}

// newTxnCompare returns the condition that a line says.
func newTxnCompare(words []txnWord) (c client.Compare, err error) {
	n := len(words)
	switch {
	case n == 2 && words[1].is("absent"):
		c.If = client.IfAbsent()
	case n == 2 && words[1].is("present"):
		c.If = client.IfPresent()
	case n == 3 && words[1].is("="):
		value, err := words[2].value()
		if err != nil {
			return c, err
		}
		c.If = client.IfValue(value)
	case n == 3 && words[1].is("revision"):
		r, err := txnRevision(words[2].text)
		if err != nil {
			return c, err
		}
		c.If = client.IfRevision(r)
	case n > 3 && words[n-3].is("unchanged") && words[n-2].is("since"):
		r, err := newTxnRange(words[:n-3])
		if err != nil {
			return c, err
		}
		since, err := txnRevision(words[n-1].text)
		return client.Unchanged(r.start, r.end, since), err
	default:
		return c, errors.New("this is no condition; write KEY = VALUE, KEY revision R, KEY present, KEY absent, or START .. END unchanged since R")
	}
	c.Key, err = txnKey(words[0].text)
	return c, err
}

// txnOperationForms are the operations in the order of the help.
var txnOperationForms = []string{"put KEY VALUE", "get KEY", "delete KEY",
	"scan START .. END [limit N] [reverse] [keys-only]", "del-range START .. END", "add KEY DELTA",
	"append PREFIX VALUE [suffix TEXT]"}

// newTxnOperation returns the operation that a line says.
func newTxnOperation(line []txnWord) (client.BatchOp, error) {
	form := slices.IndexFunc(txnOperationForms, func(form string) bool { return line[0].is(strings.Fields(form)[0]) })
	if form < 0 {
		return client.BatchOp{}, fmt.Errorf("%q is no operation; there are put, get, delete, scan, del-range, add and append", line[0].text)
	}
	name, arguments := line[0].text, line[1:]
	switch {
	case name == "scan":
		return newTxnScan(arguments)
	case name == "append":
		return newTxnAppend(arguments, txnOperationForms[form])
	case name == "del-range":
		r, err := newTxnDeletedRange(arguments)
		return client.DeleteRangeOp(r.start, r.end), err
	case len(arguments) != len(strings.Fields(txnOperationForms[form]))-1:
		return client.BatchOp{}, fmt.Errorf("%s has %s; write %s, with double quotes around what has spaces", name, words.Plural(len(arguments), "argument"), txnOperationForms[form])
	}
	key, err := txnKey(arguments[0].text)
	switch {
	case err != nil:
		return client.BatchOp{}, err
	case name == "get":
		return client.GetOp(key), nil
	case name == "delete":
		return client.DeleteOp(key), nil
	case name == "add":
		delta, err := parseDelta(arguments[1].text)
		return client.AddOp(key, delta), err
	}
	value, err := arguments[1].value()
	return client.PutOp(key, value), err
}

// newTxnAppend returns an append, which has a form.
func newTxnAppend(arguments []txnWord, form string) (o client.BatchOp, err error) {
	var suffix []byte
	switch {
	case len(arguments) == 4 && arguments[2].is("suffix"):
		if suffix, err = txnSuffix(arguments[3].text); err != nil {
			return o, err
		}
	case len(arguments) != 2:
		return o, fmt.Errorf("append has %s; write %s, with double quotes around what has spaces",
			words.Plural(len(arguments), "argument"), form)
	}
	prefix, err := txnKey(arguments[0].text)
	if err != nil {
		return o, err
	}
	value, err := arguments[1].value()
	return client.AppendOp(prefix, suffix, value), err
}

// newTxnScan returns a scan of a range, which options follow.
func newTxnScan(arguments []txnWord) (client.BatchOp, error) {
	isOption := func(w txnWord) bool { return w.is("limit") || w.is("reverse") || w.is("keys-only") }
	bounds := slices.IndexFunc(arguments, isOption)
	if bounds < 0 {
		bounds = len(arguments)
	}
	r, err := newTxnRange(arguments[:bounds])
	if err != nil {
		return client.BatchOp{}, err
	}
	o := client.ScanOp(r.start, r.end)
	for options := arguments[bounds:]; len(options) > 0; options = options[1:] {
		switch {
		case options[0].is("reverse"):
			o.Reverse = true
		case options[0].is("keys-only"):
			o.KeysOnly = true
		case options[0].is("limit") && len(options) > 1:
			options = options[1:]
			limit, err := input.ParseInteger(options[0].text)
			if err != nil || !limit.IsInt64() {
				return o, fmt.Errorf("limit %q is not a number", options[0].text)
			}
			o.Limit = int(limit.Int64())
		default:
			return o, fmt.Errorf("%q is not possible here; write %s", options[0].text, txnOperationForms[3])
		}
	}
	return o, checkTxnLimit(o.Limit)
}

func checkTxnLimit(limit int) error {
	if limit < 0 || limit > shard.PageRowsMax {
		return fmt.Errorf("limit is %d and must be from 1 to %s, or 0 for none", limit, words.Count(shard.PageRowsMax))
	}
	return nil
}

// newTxnRange returns the range START .. END. Without the dots, both bounds must be there.
func newTxnRange(words []txnWord) (keyRange, error) {
	start, end := words, []txnWord(nil)
	dots := slices.IndexFunc(words, func(w txnWord) bool { return w.is(txnDots) })
	switch {
	case dots >= 0:
		start, end = words[:dots], words[dots+1:]
	case len(words) == 2:
		start, end = words[:1], words[1:]
	}
	if len(start) > 1 || len(end) > 1 || len(start) == len(words) {
		return keyRange{}, errors.New("a range is START .. END, where START or END may be left out; a key that is a word of the batch is in quotes")
	}
	bound := func(words []txnWord) *string {
		if len(words) == 0 {
			return nil
		}
		return &words[0].text
	}
	return txnRange(bound(start), bound(end))
}

// newTxnDeletedRange returns the range of a del-range. Each open bound takes a word, as in `kv del-range`: a variable
// that is not set leaves nothing in a line, and must not widen the range.
func newTxnDeletedRange(words []txnWord) (keyRange, error) {
	if len(words) == 1 && words[0].is(txnAll) {
		return keyRange{}, nil
	}
	if len(words) == 3 && words[1].is(txnDots) {
		words = []txnWord{words[0], words[2]}
	}
	isKey := func(w txnWord) bool { return w.text != "" && !w.is(txnDots) && !w.is(txnToEnd) && !w.is(txnAll) }
	switch {
	case len(words) != 2 || !isKey(words[0]):
	case words[1].is(txnToEnd):
		return txnRange(&words[0].text, nil)
	case isKey(words[1]):
		return txnRange(&words[0].text, &words[1].text)
	}
	return keyRange{}, errors.New(`del-range needs START .. END; is a variable not set? To delete up to the last key, ` +
		`write START --to-end; from the first key, \x00 .. END; and to delete all keys, --all`)
}

// txnRange returns the range between two bounds; nil is none. An empty bound is refused, because it
// usually comes from a variable that is not set.
func txnRange(start, end *string) (keyRange, error) {
	texts := [2]string{}
	for i, bound := range []*string{start, end} {
		switch {
		case bound != nil && *bound == "":
			return keyRange{}, fmt.Errorf("the %s of the range is empty; leave it out if there is none", [...]string{"start", "end"}[i])
		case bound != nil:
			texts[i] = *bound
		}
	}
	r, err := parseRange(texts[0], texts[1])
	if err == nil && len(r.end) > 0 && bytes.Equal(r.start, r.end) {
		err = errors.New("the range is empty: it ends where it starts")
	}
	return r, err
}

// txnKey returns the key that a text stands for.
func txnKey(text string) ([]byte, error) {
	key, err := cli.ParseKey(text)
	if err == nil {
		err = shard.CheckKey(shard.UserKey(key))
	}
	return key, err
}

// txnSuffix reads the suffix of an append, which is written like a key and may be empty.
func txnSuffix(text string) ([]byte, error) {
	if text == "" {
		return nil, nil
	}
	return txnKey(text)
}

// value returns the value that a word stands for.
func (w txnWord) value() ([]byte, error) {
	value, err := shard.ParseUserKey(w.text)
	if err != nil {
		return nil, fmt.Errorf(`value %s: a backslash is written \\, a byte \xNN`, w.text)
	}
	return value, shard.CheckValue(value)
}

func txnRevision(text string) (shard.Revision, error) {
	var r revisionFlag
	if err := r.Set(text); err != nil {
		return 0, fmt.Errorf("revision %q %w", text, err)
	}
	return r.revision, nil
}
