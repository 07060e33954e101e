package disk

import (
	"math"
	"reflect"
	"sync"

	"github.com/cockroachdb/pebble/v2"
)

// MemtableSize sets the size of a database's next memtable. Pebble only ever doubles it, and has no API for it. So this
// file writes two private fields. Neither changes what is stored.
type MemtableSize struct {
	db   *pebble.DB
	mu   *sync.Mutex // DB.mu
	next *uint64     // DB.mu.mem.nextSize
}

// NewMemtableSize returns nil if the linked Pebble lacks the fields.
func NewMemtableSize(db *pebble.DB) *MemtableSize {
	s := &MemtableSize{db, privateField[sync.Mutex](db, "mu", "Mutex"), privateField[uint64](db, "mu", "mem", "nextSize")}
	if s.mu == nil || s.next == nil || sizeInMemtable(new(pebble.Batch)) == nil {
		return nil
	}
	return s
}

// SetNext sets the size, up to Options.MemTableSize. Pebble raises it for a batch that needs more.
func (s *MemtableSize) SetNext(bytes int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	*s.next = uint64(bytes)
}

// RotatingBatch returns a batch without keys whose commit begins the next memtable: it claims to be too large for any.
// A flush would not do, because it replaces a memtable that is less than half full by one of the same size.
func (s *MemtableSize) RotatingBatch() *pebble.Batch {
	b := s.db.NewBatch()
	_ = b.LogData(nil, nil) // it never fails; Pebble skips an empty batch
	*sizeInMemtable(b) = math.MaxUint32
	return b
}

func sizeInMemtable(b *pebble.Batch) *uint64 { return privateField[uint64](b, "memTableSize") }

// privateField returns the address of a nested field of *pointer, or nil if there is none of type T.
func privateField[T any](pointer any, path ...string) *T {
	v := reflect.ValueOf(pointer).Elem()
	for _, name := range path {
		if v.Kind() != reflect.Struct {
			return nil
		}
		v = v.FieldByName(name)
	}
	if !v.IsValid() || v.Type() != reflect.TypeFor[T]() {
		return nil
	}
	return (*T)(v.Addr().UnsafePointer())
}
