package keyfile

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"github.com/kiloraft/kiloraft/shard"
)

// jsonReader walks the arrays and objects of a file token by token, because one of them may be the whole file.
type jsonReader struct {
	*source
	decoder *json.Decoder
}

// object has the fields of a record that count, as JSON.
type object map[string]json.RawMessage

var errNoRecord = errors.New(`expected an object like {"key": "a", "value": "b"}`)

func readJSON(s *source) error {
	r := jsonReader{s, json.NewDecoder(s)}
	for {
		first, err := r.decoder.Token()
		switch {
		case err == io.EOF:
			return nil
		case err != nil:
		case first == json.Delim('['):
			err = r.readElements(object.native)
		case first == json.Delim('{'):
			err = r.readObject(object.native, true)
		default:
			err = errNoRecord
		}
		if err == io.EOF || err == io.ErrUnexpectedEOF {
			return errors.New("the file ends in the middle of its JSON")
		}
		if err != nil {
			return err
		}
	}
}

// readElements reads the records of an array, after its opening bracket.
func (r jsonReader) readElements(convert func(object) (Record, error)) error {
	for r.decoder.More() {
		if err := r.expect('{'); err != nil {
			return err
		}
		if err := r.readObject(convert, false); err != nil {
			return err
		}
	}
	return r.expect(']')
}

// readObject reads a record, after its opening brace. An outermost object may also be an answer of etcdctl.
func (r jsonReader) readObject(convert func(object) (Record, error), outermost bool) error {
	line, fields, isAnswer := r.line, object{}, false
	for r.decoder.More() {
		token, err := r.decoder.Token()
		if err != nil {
			return err
		}
		name, _ := token.(string) // the decoder has checked that
		isAnswer = isAnswer || (outermost && (name == "header" || name == "kvs"))
		if outermost && name == "kvs" {
			err = r.readAnswer()
		} else {
			err = r.readField(fields, name)
		}
		if err != nil {
			return err
		}
	}
	if err := r.expect('}'); err != nil || (isAnswer && len(fields) == 0) {
		return err
	}
	record, err := convert(fields)
	record.Line, record.Leased = line, fields.has(leaseField) && string(fields[leaseField]) != "0"
	return r.yield(record, err)
}

func (r jsonReader) readAnswer() error {
	if err := r.expect('['); err != nil {
		return err
	}
	return r.readElements(object.ofEtcd)
}

func (r jsonReader) readField(fields object, name string) error {
	var raw json.RawMessage
	if err := r.decoder.Decode(&raw); err != nil {
		return err
	}
	switch name {
	case keyField, valueField, base64Field, leaseField:
		if fields[name] != nil {
			return fmt.Errorf("an object has %q twice", name)
		}
		fields[name] = raw
	}
	return nil
}

func (r jsonReader) expect(delimiter json.Delim) error {
	token, err := r.decoder.Token()
	if err == nil && token != delimiter {
		return errNoRecord
	}
	return err
}

func (o object) has(name string) bool { return o[name] != nil && string(o[name]) != "null" }

// text returns a string, or "" for a missing one. Package json would replace what is no character.
func (o object) text(name string) (text string, err error) {
	raw := o[name]
	switch {
	case !o.has(name):
		return "", nil
	case !utf8.Valid(raw):
		return "", errNotUTF8
	case json.Unmarshal(raw, &text) != nil:
		return "", fmt.Errorf("the %s is not a string; put it in quotes, as jq's tojson does", name)
	}
	const replacement = string(utf8.RuneError)
	n := strings.Count(text, replacement)
	if n > 0 && n > bytes.Count(raw, []byte(replacement))+bytes.Count(bytes.ToLower(raw), []byte(`\ufffd`)) {
		return "", fmt.Errorf("the %s has half of a surrogate pair; bytes that are no text need base64", name)
	}
	return text, nil
}

func (o object) base64(name string) ([]byte, error) {
	text, err := o.text(name)
	if err != nil {
		return nil, err
	}
	return fromBase64(name, text)
}

// native converts a record of `kv export` or `kv scan`.
func (o object) native() (r Record, err error) {
	if !o.has(keyField) {
		return r, errNoRecord
	}
	text, err := o.text(keyField)
	if err == nil {
		r.Key, err = shard.ParseUserKey(text)
	}
	switch {
	case err != nil:
	case o.has(valueField) && o.has(base64Field):
		err = errTwoValues
	case o.has(base64Field):
		r.Value, err = o.base64(base64Field)
	case o.has(valueField):
		text, err = o.text(valueField)
		r.Value = []byte(text)
	default:
		err = errors.New(`the value is missing, as after --keys-only; an empty one is "value": ""`)
	}
	return r, err
}

// ofEtcd converts a record of etcdctl, which leaves an empty value out.
func (o object) ofEtcd() (r Record, err error) {
	if r.Key, err = o.base64(keyField); err == nil {
		r.Value, err = o.base64(valueField)
	}
	return r, err
}
