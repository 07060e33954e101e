package keys

import (
	"bytes"
	"cmp"
	"encoding/base64"
	jsonv1 "encoding/json"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"reflect"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
	"github.com/kiloraft/kiloraft/shard"
)

// txnDocument is a batch as JSON. The fields of an element depend on its kind.
type txnDocument struct {
	If   txnList `json:"if"`
	Then txnList `json:"then"`
	Else txnList `json:"else"`
}

// txnList has room for one element too many. Package json skips further ones, which would fill the memory.
type txnList [shard.BatchListMax + 1]jsontext.Value

// txnValueInput is the value in an element.
type txnValueInput struct {
	Value       *string `json:"value"`
	ValueBase64 *string `json:"value_base64"`
}

// txnRangeInput is an element about a range. A bound that is left out is none.
type txnRangeInput struct {
	Kind  string  `json:"kind"`
	Start *string `json:"start"`
	End   *string `json:"end"`
}

// txnDeletedRangeInput is a del-range. Each open bound takes a field, because jq and its like turn a missing value
// into null.
type txnDeletedRangeInput struct {
	txnRangeInput
	ToEnd bool `json:"to_end"`
	All   bool `json:"all"`
}

func (x *txnDeletedRangeInput) keyRange() (keyRange, error) {
	hasStart, hasEnd := x.Start != nil && *x.Start != "", x.End != nil && *x.End != ""
	switch {
	case x.All && x.Start == nil && x.End == nil && !x.ToEnd:
		return keyRange{}, nil
	case !x.All && hasStart && ((hasEnd && !x.ToEnd) || (x.End == nil && x.ToEnd)):
		return txnRange(x.Start, x.End)
	}
	return keyRange{}, errors.New(`del-range needs start and end; is a variable not set? To delete up to the last ` +
		`key, set "to_end": true instead of end; from the first key, "start": "\\x00"; and to delete all keys, ` +
		`only "all": true`)
}

// txnJSONOptions accept the names of fields in any case, and lists of any length. A repeated name and half of a
// surrogate pair remain errors, because one would drop a condition, and the other would change a key or a value.
var txnJSONOptions = json.JoinOptions(json.MatchCaseInsensitiveNames(true),
	jsonv1.MatchCaseSensitiveDelimiter(true), jsonv1.UnmarshalArrayFromAnyLength(true))

func parseTxnJSON(text []byte) (client.BatchRequest, error) {
	var document txnDocument
	err := json.Unmarshal(text, &document, txnJSONOptions, json.RejectUnknownMembers(true))
	if syntax, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		line := 1 + bytes.Count(text[:syntax.ByteOffset], []byte("\n"))
		return client.BatchRequest{}, fmt.Errorf("line %d: %w", line, plainJSONError(err))
	}
	if err != nil {
		return client.BatchRequest{}, plainJSONError(err)
	}
	var p txnParser
	for section, list := range []*txnList{&document.If, &document.Then, &document.Else} {
		p.section = section
		for i, element := range list {
			if element == nil {
				break
			}
			if err := p.addElement(element); err != nil {
				return client.BatchRequest{}, fmt.Errorf(".%s[%d]: %w", txnSections[section], i, err)
			}
		}
	}
	return p.finish()
}

// addElement adds a condition or an operation.
func (p *txnParser) addElement(element jsontext.Value) error {
	var head struct {
		Kind string `json:"kind"`
	}
	if err := json.Unmarshal(element, &head, txnJSONOptions); err != nil {
		return plainJSONError(err)
	}
	return p.add(
		func() (client.Compare, error) { return txnCompareOf(head.Kind, element) },
		func() (client.BatchOp, error) { return txnOperationOf(head.Kind, element) })
}

// txnCompareOf returns the condition of a kind that an element says.
func txnCompareOf(kind string, element jsontext.Value) (c client.Compare, err error) {
	var on txnKeyRecord
	switch kind {
	case "value":
		key, value, err := txnKeyAndValue(element)
		return client.Compare{Key: key, If: client.IfValue(value)}, err
	case "revision":
		var x struct {
			txnKeyRecord
			Revision uint64 `json:"revision"`
		}
		if err := unmarshalStrictly(element, &x); err != nil {
			return c, err
		}
		r, err := txnRevision(output.Decimal(x.Revision))
		if err != nil {
			return c, err
		}
		on, c.If = x.txnKeyRecord, client.IfRevision(r)
	case "absent", "present":
		c.If = client.IfAbsent()
		if kind == "present" {
			c.If = client.IfPresent()
		}
		if err := unmarshalStrictly(element, &on); err != nil {
			return c, err
		}
	case "unchanged":
		var x struct {
			txnRangeInput
			Since uint64 `json:"since"`
		}
		if err := unmarshalStrictly(element, &x); err != nil {
			return c, err
		}
		r, err := txnRange(x.Start, x.End)
		if err != nil {
			return c, err
		}
		since, err := txnRevision(output.Decimal(x.Since))
		return client.Unchanged(r.start, r.end, since), err
	default:
		return c, fmt.Errorf("kind is %q and must be value, revision, present, absent or unchanged", kind)
	}
	c.Key, err = txnKey(on.Key)
	return c, err
}

// txnOperationOf returns the operation of a kind that an element says.
func txnOperationOf(kind string, element jsontext.Value) (client.BatchOp, error) {
	switch kind {
	case "put":
		key, value, err := txnKeyAndValue(element)
		return client.PutOp(key, value), err
	case "get", "delete":
		var x txnKeyRecord
		if err := unmarshalStrictly(element, &x); err != nil {
			return client.BatchOp{}, err
		}
		key, err := txnKey(x.Key)
		if kind == "get" {
			return client.GetOp(key), err
		}
		return client.DeleteOp(key), err
	case "add":
		var x struct {
			txnKeyRecord
			Delta *int64 `json:"delta"`
		}
		if err := unmarshalStrictly(element, &x); err != nil {
			return client.BatchOp{}, err
		}
		if x.Delta == nil {
			return client.BatchOp{}, errors.New("delta is missing")
		}
		key, err := txnKey(x.Key)
		return client.AddOp(key, *x.Delta), err
	case "append":
		return txnAppendOf(element)
	case "scan":
		var x struct {
			txnRangeInput
			Limit    int  `json:"limit"`
			Reverse  bool `json:"reverse"`
			KeysOnly bool `json:"keys_only"`
		}
		if err := unmarshalStrictly(element, &x); err != nil {
			return client.BatchOp{}, err
		}
		r, err := txnRange(x.Start, x.End)
		if err != nil {
			return client.BatchOp{}, err
		}
		o := client.ScanOp(r.start, r.end)
		o.Limit, o.Reverse, o.KeysOnly = x.Limit, x.Reverse, x.KeysOnly
		return o, checkTxnLimit(o.Limit)
	case "del-range":
		var x txnDeletedRangeInput
		if err := unmarshalStrictly(element, &x); err != nil {
			return client.BatchOp{}, err
		}
		r, err := x.keyRange()
		return client.DeleteRangeOp(r.start, r.end), err
	}
	return client.BatchOp{}, fmt.Errorf("kind is %q and must be put, get, delete, scan, del-range, add or append", kind)
}

func txnAppendOf(element jsontext.Value) (client.BatchOp, error) {
	var x struct {
		Kind   string `json:"kind"`
		Prefix string `json:"prefix"`
		Suffix string `json:"suffix"`
		txnValueInput
	}
	if err := unmarshalStrictly(element, &x); err != nil {
		return client.BatchOp{}, err
	}
	if x.Prefix == "" {
		return client.BatchOp{}, errors.New("prefix is missing")
	}
	prefix, prefixErr := txnKey(x.Prefix)
	suffix, suffixErr := txnSuffix(x.Suffix)
	value, err := x.bytes()
	return client.AppendOp(prefix, suffix, value), cmp.Or(prefixErr, suffixErr, err)
}

// txnKeyAndValue returns the key and the value of an element that has nothing else.
func txnKeyAndValue(element jsontext.Value) (key, value []byte, err error) {
	var x struct {
		txnKeyRecord
		txnValueInput
	}
	if err := unmarshalStrictly(element, &x); err != nil {
		return nil, nil, err
	}
	if value, err = x.bytes(); err != nil {
		return nil, nil, err
	}
	key, err = txnKey(x.Key)
	return key, value, err
}

func (x *txnValueInput) bytes() (value []byte, err error) {
	switch {
	case x.Value != nil && x.ValueBase64 != nil:
		return nil, errors.New("set value or value_base64, not both")
	case x.Value != nil:
		value = []byte(*x.Value)
	case x.ValueBase64 == nil:
		return nil, errors.New("value is missing")
	default:
		if value, err = base64.StdEncoding.DecodeString(*x.ValueBase64); err != nil {
			return nil, errors.New("value_base64 is not standard base64")
		}
	}
	return value, shard.CheckValue(value)
}

// unmarshalStrictly refuses fields that record does not have.
func unmarshalStrictly(text []byte, record any) error {
	return plainJSONError(json.Unmarshal(text, record, txnJSONOptions, json.RejectUnknownMembers(true)))
}

// plainJSONError returns an error of package json without Go's words.
func plainJSONError(err error) error {
	if syntax, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		switch syntax.Err {
		case io.ErrUnexpectedEOF:
			return errors.New("unexpected end of JSON input")
		case jsontext.ErrDuplicateName:
			return fmt.Errorf("an object has %q twice", syntax.JSONPointer.LastToken())
		}
		return syntax.Err
	}
	wrong, ok := errors.AsType[*json.SemanticError](err)
	if !ok {
		return err
	}
	field := wrong.JSONPointer.LastToken()
	if wrong.Err == json.ErrUnknownName {
		return fmt.Errorf("there is no field %q here", field)
	}
	want := "a whole number"
	switch wrong.GoType.Kind() {
	case reflect.String:
		want = "a string"
	case reflect.Bool:
		want = "true or false"
	case reflect.Array:
		want = "a list"
	case reflect.Struct:
		want = "an object"
	}
	return fmt.Errorf("%s must be %s", cmp.Or(field, "it"), want)
}
