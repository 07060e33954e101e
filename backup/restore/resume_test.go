package restore

import (
	"context"
	"errors"
	"testing"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/backup/location/locationtest"
	"github.com/kiloraft/kiloraft/backup/repository"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
)

func isUnfinished(err error) bool {
	_, ok := errors.AsType[*UnfinishedError](err)
	return ok
}

// TestOnlyTheSameRequestResumes interrupts an undo before its first write. When it is typed again, "1m ago" lies after
// the delete.
func TestOnlyTheSameRequestResumes(t *testing.T) {
	t.Parallel()
	ctx, s := t.Context(), newSite(t, clustertest.Config{})
	s.fill("p/", 10)
	s.backUpOnce()
	elsewhere := s.files
	s.files = locationtest.NewMemory()
	s.startBackup()
	revision, before := s.awaitBackup()
	s.deleteAll("p/")
	deleted, after := s.awaitBackup()
	request := func(goal repository.Goal, ago time.Duration) Config {
		c := s.from(s.files, goal)
		c.Ago, c.Command = ago, "restore "+goal.Time.String()
		return c
	}
	undo, first := PrefixOptions{Prefix: []byte("p/")}, request(repository.Goal{Time: before}, time.Minute)
	interrupted, kill := context.WithCancel(ctx)
	first.Planned = func(Point) { kill() }
	if _, err := Prefix(interrupted, first, undo); !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}

	same := request(repository.Goal{Time: after}, time.Minute)
	for name, other := range map[string]struct {
		Config
		PrefixOptions
	}{
		"another distance": {request(repository.Goal{Time: after}, time.Second), undo},
		"another time":     {request(repository.Goal{Time: after}, 0), undo},
		"another revision": {request(repository.Goal{Revision: deleted}, 0), undo},
		"the newest":       {request(repository.Goal{}, 0), undo},
		"another backup":   {s.from(elsewhere, repository.Goal{}), undo},
		"other keys":       {same, PrefixOptions{Prefix: []byte("none/"), As: undo.Prefix}},
		"overwriting":      {same, PrefixOptions{Prefix: undo.Prefix, Overwrite: true}},
	} {
		_, err := Prefix(ctx, other.Config, other.PrefixOptions)
		if left := s.unfinished(); !isUnfinished(err) || len(left) != 1 || left[0].Command != first.Command {
			t.Fatalf("%s: %v; the cluster has %v", name, err, left)
		}
	}
	result := must(Prefix(ctx, same, undo))
	if result.Revision != revision || result.Written != 10 || result.Command != first.Command || len(s.unfinished()) > 0 {
		t.Errorf("%+v; the cluster has %v", result, s.unfinished())
	}
}

// TestRestoreLeavesTheRecordOfAnother lets two restores of one prefix begin at the same time.
func TestRestoreLeavesTheRecordOfAnother(t *testing.T) {
	t.Parallel()
	s := newSite(t, clustertest.Config{})
	s.put("p/k", "1")
	s.backUpOnce()
	c, other := s.from(s.files, repository.Goal{}), &pb.PrefixRestore{Target: []byte("p/"), Identity: "another"}
	c.Planned = func(Point) { must(s.admin.PutPrefixRestore(t.Context(), &pb.PutPrefixRestoreRequest{Restore: other})) }
	if _, err := Prefix(t.Context(), c, PrefixOptions{Prefix: other.Target}); !isUnfinished(err) || len(s.unfinished()) != 1 {
		t.Errorf("%v; the cluster has %v", err, s.unfinished())
	}
}
