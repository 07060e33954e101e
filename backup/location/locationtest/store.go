package locationtest

import (
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/kiloraft/kiloraft/backup/location"
)

// A store holds files. No content is changed in place, so clones share them. Its zero value is empty.
type store struct {
	mu    sync.Mutex
	files map[string][]byte
}

func (s *store) set(name string, content []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.files == nil {
		s.files = map[string][]byte{}
	}
	s.files[name] = content
}

func (s *store) get(name string) (content []byte, found bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	content, found = s.files[name]
	return content, found
}

func (s *store) remove(name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.files, name)
}

func (s *store) list(prefix string) []location.File {
	s.mu.Lock()
	defer s.mu.Unlock()
	var files []location.File
	for name, content := range s.files {
		if strings.HasPrefix(name, prefix) {
			files = append(files, location.File{Name: name, Size: int64(len(content))})
		}
	}
	slices.SortFunc(files, func(a, b location.File) int { return strings.Compare(a.Name, b.Name) })
	return files
}

func (s *store) clone() *store {
	s.mu.Lock()
	defer s.mu.Unlock()
	return &store{files: maps.Clone(s.files)}
}
