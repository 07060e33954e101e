package keycount

import (
	"bytes"
	"encoding/binary"
	"flag"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

var update = flag.Bool("update", false, "write the golden files of the open cluster version")

// records are those of one index in a store.
type records map[string][]byte

func (r records) put(name, value []byte) {
	r[string(name)] = bytes.Clone(value)
	if value == nil {
		delete(r, string(name))
	}
}

func (r records) read(each func(name, value []byte) error) error {
	for _, name := range slices.Sorted(maps.Keys(r)) {
		if err := each([]byte(name), r[name]); err != nil {
			return err
		}
	}
	return nil
}

// restart replaces the index by that of the records.
func (m *model) restart() error {
	m.index.Close()
	m.index, m.build = New(span(0, m.end), m.index.segmentKeys, m.budget), nil
	_, err := m.index.Load(m.records.read)
	return err
}

// saveAll saves, and expects the records of the built segments and no others.
func (m *model) saveAll(t *rapid.T) {
	m.index.Save(m.records.put)
	built := slices.DeleteFunc(slices.Clone(m.index.segments), func(s segment) bool { return !s.built })
	if m.index.saved != nil && len(m.records) != 2*len(built) {
		t.Fatalf("%d records for %d segments", len(m.records), len(built))
	}
}

// savedModel has all its keys in segments of ten, with sizes that have changed since they were first saved.
func savedModel(keys int) *model {
	m := newModel(keys, 10, 1<<20)
	for i := range keys {
		m.flip(i, m.last+1)
	}
	m.buildAll()
	for i := range 2 * keys {
		m.index.RecordSize(key(i%keys), 1+i*331%3000)
		m.index.Save(m.records.put)
	}
	return m
}

func TestLoadedIndexHasCountsAndSamples(t *testing.T) {
	const keys = 3000 // IDs of two bytes
	m := savedModel(keys)
	before := slices.Clone(m.index.segments)
	if err := m.restart(); err != nil || m.index.NeedsBuild() || m.index.Unsaved() {
		t.Fatalf("%v; needs a build: %v; unsaved: %v", err, m.index.NeedsBuild(), m.index.Unsaved())
	}
	if got, walked := m.count(t, span(0, keys), m.last); got != keys || walked != 0 {
		t.Errorf("%d keys, of which %d were walked", got, walked)
	}
	if got, walked := m.count(t, span(0, keys), m.last-3); got != keys-3 || walked != 7 {
		t.Errorf("three revisions earlier: %d keys, of which %d were walked", got, walked)
	}
	for i, s := range m.index.segments {
		if want := before[i].sizes; s.sizes.rule != want.rule || !slices.Equal(s.sizes.entries, want.entries) {
			t.Fatalf("segment %d has the sample %v, want %v", i, s.sizes, want)
		}
	}
}

func TestDamagedRecordsAreRefused(t *testing.T) {
	m := savedModel(30)
	for name, value := range maps.Clone(m.records) {
		damages := [][]byte{nil}
		for i := range value {
			flipped := bytes.Clone(value)
			flipped[i] ^= 1
			damages = append(damages, flipped, value[:i])
		}
		for otherName, other := range m.records {
			if otherName != name {
				damages = append(damages, other)
			}
		}
		for _, damaged := range damages {
			m.records.put([]byte(name), damaged)
			if err := m.restart(); err == nil || !m.index.Incomplete() {
				t.Fatalf("the record %x was loaded with %x instead of %x", name, damaged, value)
			}
		}
		m.records[name] = value
	}
}

func TestCheckFindsErrorsThatCancelOut(t *testing.T) {
	m := savedModel(30)
	m.index.Record(key(1), m.last+1, false)
	m.index.Record(key(25), m.last+1, true)
	add, end := m.index.BeginCheck()
	for i := range 30 {
		add(key(i))
	}
	if end() == nil {
		t.Error("the check has found nothing")
	}
}

func TestFormatOfRecords(t *testing.T) {
	s, m := goldentest.NewSamples(t, "v10_records", *update), savedModel(20)
	for _, name := range slices.Sorted(maps.Keys(m.records)) {
		m.records[name] = s.Bytes(fmt.Sprintf("%x", name), m.records[name])
	}
	want, _ := m.index.Outline(nil, span(0, 20), m.last, 10)
	err := m.restart()
	if got, _ := m.index.Outline(nil, span(0, 20), m.last, 10); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("loaded %v, %v; want %v", got, err, want)
	}
	s.Check()
}

func FuzzDecodeRecord(f *testing.F) {
	for name, value := range savedModel(20).records {
		f.Add([]byte(name), value[:len(value)-checksumBytes])
	}
	f.Fuzz(func(t *testing.T, name, content []byte) {
		value := binary.BigEndian.AppendUint32(bytes.Clone(content), checksum(name, content))
		if _, err := decodeRecord(nil, name, value); err != nil {
			return
		}
		m := savedModel(20)
		m.records.put(name, value)
		_ = m.restart()
		m.count(t, span(0, 20), m.last)
		m.index.Trim(m.last, true)
	})
}
