package shard

import (
	"reflect"
	"testing"
)

// setFlags returns the names of the boolean fields that are set in c.
func setFlags(c *Command) (names []string) {
	for field, value := range reflect.ValueOf(*c).Fields() {
		if value.Kind() == reflect.Bool && value.Bool() {
			names = append(names, field.Name)
		}
	}
	return names
}

func TestAFlagIsNeverDecodedAsAnother(t *testing.T) {
	for field := range reflect.TypeFor[Command]().Fields() {
		if field.Type.Kind() != reflect.Bool {
			continue
		}
		kept := false
		for kind := range kinds {
			c := Command{Kind: Kind(kind)}
			reflect.ValueOf(&c).Elem().FieldByIndex(field.Index).SetBool(true)
			got := Command{Kind: c.Kind}
			got.decodeFlags(c.encodeFlags())
			if names := setFlags(&got); names != nil {
				kept = true
				if !reflect.DeepEqual(names, setFlags(&c)) {
					t.Errorf("%s of kind %d became %v", field.Name, kind, names)
				}
			}
		}
		if !kept {
			t.Errorf("no kind encodes %s", field.Name)
		}
	}
}

func TestDecodedFlagsAreEncodedAgain(t *testing.T) {
	for kind := range kinds {
		for flags := range 256 {
			c := Command{Kind: Kind(kind)}
			valid := c.decodeFlags(byte(flags))
			want := flags < flagBit7 || c.Kind == KindScan || c.Kind == KindSplit
			if valid != want || int(c.encodeFlags()) != flags {
				t.Fatalf("flags %#x of kind %d: valid is %v, encoded as %#x", flags, kind, valid, c.encodeFlags())
			}
		}
	}
}

// Clients of 0.14.0 set bit 6 of a batch.
func TestADecisionDropsTheIgnoredFlagsOfItsBatch(t *testing.T) {
	batch := Command{Kind: KindBatch}
	batch.decodeFlags(flagRetry | flagBit6)
	if d := batch.Decide(&Share{}, &Transaction{}); d.encodeFlags() != flagRetry {
		t.Errorf("the decision has the flags %08b", d.encodeFlags())
	}
}

func TestReadAtIsEncodedInThePlaceOfCount(t *testing.T) {
	for kind, sent := range map[Kind]Result{
		KindGet: {ReadAt: 300}, KindBatch: {ReadAt: 300}, KindGrant: {ReadAt: 300},
		KindScan: {Count: 300}, KindDeleteRange: {Count: 300}, KindAllocate: {Count: 300}, KindWatch: {Count: 300},
	} {
		b := appendResult(nil, &sent)
		r := newReader(b)
		got := r.result(resultKnown)
		got.Interpret(kind)
		if !reflect.DeepEqual(got, sent) || string(b) != string(appendResult(nil, &Result{Count: 300})) {
			t.Errorf("%s: %+v became %+v, by %x", kind.Name(), sent, got, b)
		}
	}
}
