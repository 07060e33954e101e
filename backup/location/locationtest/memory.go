package locationtest

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync"

	"github.com/kiloraft/kiloraft/backup/location"
)

// ErrKilled is the result of every operation of a Memory that has been killed.
var ErrKilled = errors.New("the process was killed")

// A Kind is a method of a location.
type Kind string

// The kinds of operations.
const (
	Put    Kind = "put"
	Get    Kind = "get"
	List   Kind = "list"
	Delete Kind = "delete"
)

// An Operation is a call of a location.
type Operation struct {
	Kind Kind
	Name string // of the file, or the prefix of a listing
}

// A Hook runs before an operation. It may block. If it returns an error, the operation fails with it
// and has no effect.
type Hook func(ctx context.Context, op Operation) error

// Memory is a location in memory. Its methods without a context bypass all faults. It is safe for
// concurrent use.
type Memory struct {
	PageFiles int // for Folders and Tail; 0: as S3. It is set before the first use.

	store *store

	mu         sync.Mutex
	hook       Hook
	operations []Operation
	writesLeft int // until the kill; 0 if none is planned
	killed     chan struct{}
}

// NewMemory returns an empty location.
func NewMemory() *Memory { return newMemory(&store{}) }

func newMemory(s *store) *Memory { return &Memory{store: s, killed: make(chan struct{})} }

// Share returns the location as another process sees it: the same files, and no faults.
func (m *Memory) Share() *Memory { return newMemory(m.store) }

// Clone returns a location with a copy of the files, and no faults.
func (m *Memory) Clone() *Memory { return newMemory(m.store.clone()) }

// Intercept sets the hook of all later operations. Nil removes it.
func (m *Memory) Intercept(hook Hook) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.hook = hook
}

// KillAfter lets that many more calls of Put and Delete take effect. The last of them, and every
// operation after it, returns ErrKilled. Zero kills at once.
func (m *Memory) KillAfter(writes int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.writesLeft = writes
	if writes == 0 && !m.isKilled() {
		close(m.killed)
	}
}

// Killed is closed at the kill.
func (m *Memory) Killed() <-chan struct{} { return m.killed }

func (m *Memory) isKilled() bool {
	select {
	case <-m.killed:
		return true
	default:
		return false
	}
}

// Operations returns the operations that were executed, in the order of their effects.
func (m *Memory) Operations() []Operation {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.operations)
}

// Names returns the sorted names that begin with prefix.
func (m *Memory) Names(prefix string) []string {
	var names []string
	for _, file := range m.store.list(prefix) {
		names = append(names, file.Name)
	}
	return names
}

// Damage replaces a file by what change makes of a copy. It panics if the file is missing.
func (m *Memory) Damage(name string, change func(content []byte) []byte) {
	content, found := m.store.get(name)
	if !found {
		panic("locationtest: no file " + name)
	}
	m.store.set(name, change(bytes.Clone(content)))
}

// Flip inverts one bit of the byte at offset, modulo the size of the file.
func (m *Memory) Flip(name string, offset int) {
	m.Damage(name, func(content []byte) []byte {
		content[offset%len(content)] ^= 1
		return content
	})
}

// Cut keeps the first size bytes of a file.
func (m *Memory) Cut(name string, size int) {
	m.Damage(name, func(content []byte) []byte { return content[:size] })
}

// Remove loses a file.
func (m *Memory) Remove(name string) { m.store.remove(name) }

// execute runs effect under the lock, unless a fault prevents it.
func (m *Memory) execute(ctx context.Context, op Operation, effect func() error) error {
	err := m.admit(ctx, op)
	if err == nil {
		err = m.apply(op, effect)
	}
	if err != nil {
		return fmt.Errorf("%s %s in %s: %w", op.Kind, op.Name, m, err)
	}
	return nil
}

func (m *Memory) admit(ctx context.Context, op Operation) error {
	if op.Kind != List {
		if err := location.CheckName(op.Name); err != nil {
			return err
		}
	}
	m.mu.Lock()
	hook := m.hook
	m.mu.Unlock()
	if hook != nil {
		if err := hook(ctx, op); err != nil {
			return err
		}
	}
	return ctx.Err()
}

func (m *Memory) apply(op Operation, effect func() error) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.isKilled() {
		return ErrKilled
	}
	m.operations = append(m.operations, op)
	err := effect()
	if (op.Kind == Put || op.Kind == Delete) && m.writesLeft > 0 {
		if m.writesLeft--; m.writesLeft == 0 {
			close(m.killed)
			return ErrKilled
		}
	}
	return err
}

// Put implements location.Location.
func (m *Memory) Put(ctx context.Context, name string, content []byte) error {
	return m.execute(ctx, Operation{Kind: Put, Name: name}, func() error {
		if len(content) > location.FileSizeMax {
			return location.ErrTooLarge
		}
		m.store.set(name, bytes.Clone(content))
		return nil
	})
}

// Get implements location.Location.
func (m *Memory) Get(ctx context.Context, name string) ([]byte, error) {
	var content []byte
	err := m.execute(ctx, Operation{Kind: Get, Name: name}, func() error {
		var found bool
		if content, found = m.store.get(name); !found {
			return location.ErrNotFound
		}
		return nil
	})
	return bytes.Clone(content), err
}

// List implements location.Location.
func (m *Memory) List(ctx context.Context, prefix string) iter.Seq2[location.File, error] {
	return m.ListAfter(ctx, prefix, "")
}

// Folders implements location.Location.
func (m *Memory) Folders(ctx context.Context) ([]string, error) { return m.skipper().Folders(ctx) }

// Tail implements location.Location.
func (m *Memory) Tail(ctx context.Context, prefix string, border location.Border) (location.Tail, error) {
	return m.skipper().Tail(ctx, prefix, border)
}

func (m *Memory) skipper() location.Skipper {
	return location.Skipper{Location: m, PageFiles: cmp.Or(m.PageFiles, location.PageFiles)}
}

// ListAfter implements location.Location.
func (m *Memory) ListAfter(ctx context.Context, prefix, after string) iter.Seq2[location.File, error] {
	return func(yield func(location.File, error) bool) {
		var files []location.File
		err := m.execute(ctx, Operation{Kind: List, Name: prefix}, func() error {
			files = m.store.list(prefix)
			return nil
		})
		if err != nil {
			yield(location.File{}, err)
			return
		}
		for _, file := range files {
			if file.Name > after && !yield(file, nil) {
				return
			}
		}
	}
}

// Delete implements location.Location.
func (m *Memory) Delete(ctx context.Context, name string) error {
	return m.execute(ctx, Operation{Kind: Delete, Name: name}, func() error {
		m.store.remove(name)
		return nil
	})
}

// String implements location.Location.
func (m *Memory) String() string { return "memory" }
