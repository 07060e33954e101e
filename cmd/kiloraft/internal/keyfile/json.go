package keyfile

import (
	"cmp"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"
)

// jsonReader walks the arrays and objects of a file token by token, because one of them may be the whole file.
type jsonReader struct {
	*source
	decoder *jsontext.Decoder
	pages   *pages
}

// object is a record as JSON.
type object struct {
	fields  map[string]jsontext.Value // those that count
	origin  origin
	line    int
	expires bool
	page    page // if it is an answer of etcdctl
}

var errNoRecord = errors.New(`expected an object with the fields "key" and "value", like {"key": "a", "value": "b"}`)

func readJSON(s *source) error {
	// Only the fields that count must be unique and valid text, which readField and object.text check.
	decoder := jsontext.NewDecoder(s, jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
	r := jsonReader{s, decoder, new(pages)}
	for {
		first, err := r.decoder.ReadToken()
		switch {
		case err == io.EOF:
			s.partial = r.pages.lack()
			return nil
		case err != nil:
			err = causeOf(err)
		case first.Kind() == '[':
			err = r.readElements(r.takeRecord)
		case first.Kind() == '{':
			err = r.readObject(r.takeRecord, true)
		default:
			err = errNoRecord
		}
		if err != nil {
			return err
		}
	}
}

// causeOf returns an error of the decoder without its byte offset, because Read adds the line.
func causeOf(err error) error {
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return errors.New("the file ends in the middle of its JSON")
	}
	return cmp.Or(errors.Unwrap(err), err)
}

// readElements reads the records of an array, after its opening bracket.
func (r jsonReader) readElements(take func(object) error) error {
	for r.decoder.PeekKind() != ']' {
		if err := r.expect('{'); err != nil {
			return err
		}
		if err := r.readObject(take, false); err != nil {
			return err
		}
	}
	return r.expect(']')
}

// readObject reads a record, after its opening brace. An outermost object may also be an answer of etcdctl.
func (r jsonReader) readObject(take func(object) error, outermost bool) error {
	o, isAnswer := object{fields: map[string]jsontext.Value{}, line: r.line}, false
	for r.decoder.PeekKind() != '}' {
		token, err := r.decoder.ReadToken()
		if err != nil {
			return causeOf(err)
		}
		name := token.String()
		isAnswer = isAnswer || (outermost && (name == "header" || name == "kvs"))
		if outermost && name == "kvs" {
			err = r.readAnswer(&o.page)
		} else {
			err = r.readField(&o, name)
		}
		if err != nil {
			return err
		}
	}
	if err := r.expect('}'); err != nil {
		return err
	}
	if isAnswer && len(o.fields) == 0 {
		r.pages.add(o.page)
		return nil
	}
	return take(o.withGoNames())
}

// withGoNames reads an object without "key" as a struct of Go without tags. Go writes a []byte as base64.
func (o object) withGoNames() object {
	if !o.has(keyField) && o.has("Key") {
		o.origin = encoder
		for _, name := range []string{"Key", "Value", "Lease"} {
			if o.has(name) {
				o.fields[strings.ToLower(name)] = o.fields[name]
			}
		}
	}
	return o
}

func (r jsonReader) readField(o *object, name string) error {
	raw, err := r.decoder.ReadValue()
	if err != nil {
		return causeOf(err)
	}
	switch name {
	case "revision":
		o.origin = max(o.origin, exported)
	case keyField, valueField, base64Field, leaseField, "Key", "Value", "Lease":
		if o.fields[name] != nil {
			return fmt.Errorf("an object has %q twice", name)
		}
		o.fields[name] = raw.Clone()
	case markField:
		r.noteMark(strings.Trim(string(raw), `"`))
	default:
		o.page.readField(name, raw)
		o.expires = o.expires || (isExpiryName(name) && expires(string(raw)))
		o.origin = max(o.origin, originOf(name))
	}
	return nil
}

func (r jsonReader) expect(delimiter jsontext.Kind) error {
	token, err := r.decoder.ReadToken()
	if err != nil {
		return causeOf(err)
	}
	if token.Kind() != delimiter {
		return errNoRecord
	}
	return nil
}

func (o object) has(name string) bool {
	return o.fields[name] != nil && string(o.fields[name]) != "null"
}

// text returns a string, or "" for a missing one.
func (o object) text(name string) (string, error) {
	raw := o.fields[name]
	switch {
	case !o.has(name):
		return "", nil
	case !utf8.Valid(raw):
		return "", errNotUTF8
	case raw.Kind() != '"':
		return "", fmt.Errorf("the %s is not a string; put it in quotes, as jq's tojson does", name)
	}
	text, err := jsontext.AppendUnquote(nil, raw)
	if err != nil { // the decoder has checked everything else
		return "", fmt.Errorf("the %s has half of a surrogate pair; bytes that are no text need base64", name)
	}
	return string(text), nil
}

// takeRecord passes on an object that is no part of an answer of etcdctl.
func (r jsonReader) takeRecord(o object) error {
	record, err := o.record(&r.converter)
	return r.yield(o.annotate(record), err)
}

func (o object) record(c *converter) (Record, error) {
	field := valueField
	if o.has(base64Field) {
		field = base64Field
	}
	key, keyErr := o.text(keyField)
	value, valueErr := o.text(field)
	switch err := cmp.Or(keyErr, valueErr); {
	case !o.has(keyField):
		return Record{}, errNoRecord
	case err != nil:
		return Record{}, err
	case o.has(valueField) && o.has(base64Field):
		return Record{}, errTwoValues
	case o.has(base64Field):
		return c.convertEncoded(key, field, value, o.origin)
	case !o.has(valueField) && !c.EmptyValues:
		return Record{}, errNoValue
	}
	return c.convert(key, value, o.origin)
}

// annotate gives a record the object's line and lease.
func (o object) annotate(r Record) Record {
	r.Line, r.Leased = o.line, o.expires || (o.has(leaseField) && isLease(string(o.fields[leaseField])))
	return r
}
