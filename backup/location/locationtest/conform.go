package locationtest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/kiloraft/kiloraft/backup/location"
)

// Conform tests what every location promises. Each subtest gets an empty location from open.
func Conform(t *testing.T, open func(t *testing.T) location.Location) {
	for _, test := range []struct {
		name string
		run  func(subject)
	}{
		{"Empty", subject.testEmpty},
		{"Contents", subject.testContents},
		{"Names", subject.testNames},
		{"Listing", subject.testListing},
		{"Skipping", subject.testSkipping},
		{"Delete", subject.testDelete},
		{"Concurrent", subject.testConcurrent},
		{"Cancelled", subject.testCancelled},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			test.run(subject{T: t, location: open(t)})
		})
	}
}

type subject struct {
	*testing.T
	location location.Location
}

func (s subject) check(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

// put writes files whose content is their name.
func (s subject) put(names ...string) {
	s.Helper()
	for _, name := range names {
		s.check(s.location.Put(s.Context(), name, []byte(name)))
	}
}

func (s subject) expectContent(name string, want []byte) {
	s.Helper()
	got, err := s.location.Get(s.Context(), name)
	if s.check(err); !bytes.Equal(got, want) {
		s.Fatalf("%s has %d bytes that differ from the %d that were put", name, len(got), len(want))
	}
}

func (s subject) expectMissing(name string) {
	s.Helper()
	if _, err := s.location.Get(s.Context(), name); !errors.Is(err, location.ErrNotFound) || !strings.Contains(err.Error(), name) {
		s.Fatalf("reading the missing %s: %v", name, err)
	}
}

// expectListing expects files whose content is their name.
func (s subject) expectListing(prefix string, want ...string) {
	s.Helper()
	var got []string
	for file, err := range s.location.List(s.Context(), prefix) {
		if s.check(err); file.Size != int64(len(file.Name)) {
			s.Fatalf("%s is listed with %d bytes", file.Name, file.Size)
		}
		got = append(got, file.Name)
	}
	if !slices.Equal(got, want) {
		s.Fatalf("the prefix %q lists\n%q, want\n%q", prefix, got, want)
	}
}

func (s subject) testEmpty() {
	s.expectListing("")
	s.expectListing("chain/")
	s.expectMissing("repository")
	s.expectMissing("chain/file")
	s.check(s.location.Delete(s.Context(), "chain/file"))
}

func (s subject) testContents() {
	random := rand.NewChaCha8([32]byte{})
	for _, size := range []int{0, 1, 1<<20 + 1, 5} {
		content := make([]byte, size)
		_, _ = random.Read(content)
		lent := bytes.Clone(content)
		s.check(s.location.Put(s.Context(), "chain/file", lent))
		clear(lent)
		s.expectContent("chain/file", content)
	}
	s.expectMissing("chain/file/below")
}

func (s subject) testNames() {
	names := []string{"a b", "a%2Fb", "a&b<c>", "a+b", "a=b?c#d", "zürich"}
	s.put(names...)
	s.expectListing("", names...)
	for _, name := range names {
		s.expectContent(name, []byte(name))
	}
	for _, name := range []string{"", ".", "/a", "a/", "a//b", "../a", "a/../b", ".hidden", "a/.hidden"} {
		_, err := s.location.Get(s.Context(), name)
		if err == nil || errors.Is(err, location.ErrNotFound) || s.location.Put(s.Context(), name, nil) == nil || s.location.Delete(s.Context(), name) == nil {
			s.Errorf("the name %q is not refused", name)
		}
	}
	s.expectListing("", names...)
}

func (s subject) testListing() {
	names := []string{"a/b/c", "a/b/d", "a/b0", "a/c-1", "a/c-2", "a0/x", "b"}
	for _, name := range slices.Backward(names) {
		s.put(name)
	}
	for _, prefix := range []string{"", "a", "a/", "a/b", "a/b/", "a/c-", "a/b/c", "a/b/c/", "b", "c", "c/d/"} {
		s.expectListing(prefix, slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !strings.HasPrefix(name, prefix) })...)
	}
	for range s.location.List(s.Context(), "") {
		break // the loop panics if List goes on
	}
}

func (s subject) testSkipping() {
	names := []string{"a/e/1-x", "a/e/2-x", "a/e/4-x", "a/f/1-x", "b", "c/d"}
	s.put(names...)
	for _, prefix := range []string{"", "a/e/"} {
		for _, after := range []string{"a/e/", "a/e/2-", "a/e/2-x", "a/e/3", "a/e0", "a0", "b", "d"} {
			var got []string
			for file, err := range s.location.ListAfter(s.Context(), prefix, after) {
				s.check(err)
				got = append(got, file.Name)
			}
			isLeftOut := func(name string) bool { return name <= after || !strings.HasPrefix(name, prefix) }
			if want := slices.DeleteFunc(slices.Clone(names), isLeftOut); !slices.Equal(got, want) {
				s.Errorf("the prefix %q lists %q after %q, want %q", prefix, got, after, want)
			}
		}
	}
	folders, err := s.location.Folders(s.Context())
	if s.check(err); !slices.Equal(folders, []string{"a", "c"}) {
		s.Errorf("the folders are %q", folders)
	}
	tail, err := s.location.Tail(s.Context(), "a/e/", func(name string) int { return strings.Compare(name, "a/e/3") })
	want := []location.File{{Name: "a/e/1-x", Size: 7}, {Name: "a/e/2-x", Size: 7}}
	if s.check(err); !slices.Equal(tail.Files, want) || !tail.Whole {
		s.Errorf("the tail is %+v", tail)
	}
}

func (s subject) testDelete() {
	s.put("repository", "a/b/c", "a/b/d", "a/e", "a/f", "a/g")
	for range 2 {
		s.check(s.location.Delete(s.Context(), "a/b/c"))
	}
	s.expectMissing("a/b/c")
	s.expectListing("", "a/b/d", "a/e", "a/f", "a/g", "repository")
	for file, err := range s.location.List(s.Context(), "") {
		s.check(err)
		s.check(s.location.Delete(s.Context(), file.Name))
	}
	s.expectListing("")
	s.put("a/b/c")
	s.expectListing("", "a/b/c")
}

// testConcurrent fills and empties one folder from several goroutines.
func (s subject) testConcurrent() {
	var group errgroup.Group
	var kept []string
	for writer := range 4 {
		name := fmt.Sprint("chain/events/", writer)
		kept = append(kept, name)
		group.Go(func() error {
			ctx := s.Context()
			for range 3 {
				if err := errors.Join(s.location.Put(ctx, name, nil), s.location.Delete(ctx, name)); err != nil {
					return err
				}
			}
			return s.location.Put(ctx, name, []byte(name))
		})
	}
	s.check(group.Wait())
	s.expectListing("", kept...)
}

func (s subject) testCancelled() {
	s.put("file")
	ctx, cancel := context.WithCancel(s.Context())
	cancel()
	_, getErr := s.location.Get(ctx, "file")
	var listErr error
	for _, err := range s.location.List(ctx, "") {
		listErr = err
	}
	for kind, err := range map[Kind]error{Put: s.location.Put(ctx, "other", nil), Get: getErr, List: listErr, Delete: s.location.Delete(ctx, "file")} {
		if !errors.Is(err, context.Canceled) {
			s.Errorf("%s with a cancelled context: %v", kind, err)
		}
	}
	s.expectListing("", "file")
}
