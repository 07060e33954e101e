package location_test

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/backup/location"
	"github.com/kiloraft/kiloraft/backup/location/locationtest"
)

func TestLocationsConform(t *testing.T) {
	t.Parallel()
	for name, open := range map[string]func(*testing.T) location.Location{
		"memory": func(*testing.T) location.Location { return locationtest.NewMemory() },
		"folder": func(t *testing.T) location.Location { return openFolder(t, filepath.Join(t.TempDir(), "new")) },
		"s3":     func(t *testing.T) location.Location { return openBucket(t, &locationtest.S3{}) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			locationtest.Conform(t, open)
		})
	}
}

func TestMemoryDiesAfterAWrite(t *testing.T) {
	t.Parallel()
	files := locationtest.NewMemory()
	process := files.Share()
	process.KillAfter(2)
	put(t, process, "first")
	for _, name := range []string{"second", "third"} {
		if err := process.Put(t.Context(), name, nil); !errors.Is(err, locationtest.ErrKilled) {
			t.Fatalf("%s: %v", name, err)
		}
	}
	<-process.Killed()
	expectNames(t, files, "first second")
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// expectError expects an error with the phrase. It must not pass for a missing file, and must be one line without the secret key.
func expectError(t *testing.T, err error, phrase string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), phrase) || errors.Is(err, location.ErrNotFound) ||
		strings.Contains(err.Error(), locationtest.SecretKey) || strings.Contains(err.Error(), "\n") {
		t.Errorf("got %v, want an error with %q", err, phrase)
	}
}

// expectAllFail expects that error of every kind of operation.
func expectAllFail(t *testing.T, l location.Location, phrase string) {
	t.Helper()
	_, getErr := l.Get(t.Context(), "chain/file")
	_, listErr := names(t, l)
	for _, err := range []error{getErr, listErr, l.Put(t.Context(), "chain/file", []byte("x")), l.Delete(t.Context(), "chain/file")} {
		expectError(t, err, phrase)
	}
}

// put writes files whose content is their name.
func put(t *testing.T, l location.Location, names ...string) {
	t.Helper()
	for _, name := range names {
		check(t, l.Put(t.Context(), name, []byte(name)))
	}
}

// names returns the names of all files, separated by blanks.
func names(t *testing.T, l location.Location) (string, error) {
	var all []string
	for file, err := range l.List(t.Context(), "") {
		if err != nil {
			return "", err
		}
		all = append(all, file.Name)
	}
	return strings.Join(all, " "), nil
}

func expectNames(t *testing.T, l location.Location, want string) {
	t.Helper()
	if got, err := names(t, l); err != nil || got != want {
		t.Fatalf("the files are %q, %v; want %q", got, err, want)
	}
}

// variables returns options that see these variables, and none of the process.
func variables(pairs ...string) location.Options {
	values := map[string]string{}
	for i := 0; i < len(pairs); i += 2 {
		values[pairs[i]] = pairs[i+1]
	}
	return location.Options{Getenv: func(name string) string { return values[name] }}
}
