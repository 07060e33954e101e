package restore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/backup/repository"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// nextEvents returns the first events of a key from a revision on.
func nextEvents(ctx context.Context, c *client.Client, key string, from client.Revision) ([]client.Event, error) {
	w, err := c.Watch(ctx, client.WatchOptions{Key: []byte(key), From: from})
	if err != nil {
		return nil, err
	}
	defer w.Close()
	response, err := w.Next()
	return response.Events, err
}

// text returns the keys with a prefix as "key=value key=value".
func (s *site) text(prefix string) string {
	var pairs []string
	for _, kv := range s.scan(prefix, 0) {
		pairs = append(pairs, fmt.Sprintf("%s=%s", kv.Key, kv.Value))
	}
	return strings.Join(pairs, " ")
}

func (s *site) unfinished() []*pb.PrefixRestore {
	return must(s.admin.ListPrefixRestores(s.t.Context(), &pb.ListPrefixRestoresRequest{})).Restores
}

// beforeFirstWrite makes a restore call f when it has compared its first batch, and has not written it.
func (s *site) beforeFirstWrite(c Config, f func()) Config {
	once, planned := sync.OnceFunc(f), false
	c.Planned = func(Point) { planned = true }
	c.Target.Admin = pb.NewAdminClient(hookedConn{s.Conn(), func(method string) {
		if planned && method == "PutPrefixRestore" {
			once()
		}
	}})
	return c
}

func expectCounts(t *testing.T, c Config, o PrefixOptions, want Counts) PrefixResult {
	t.Helper()
	result, err := Prefix(t.Context(), c, o)
	if err != nil || result.Counts != want || result.TargetChanged != (!c.DryRun && want.Written+want.Replaced > 0) {
		t.Fatalf("%+v, %v; want %+v", result, err, want)
	}
	return result
}

func TestUndoDelete(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	ctx, s := t.Context(), newSite(t, clustertest.Config{})
	s.fill("a/", 1000)
	s.fill("p/many/", 1200)
	s.fill("z/", 1000)
	alive, ended := must(s.root.Grant(ctx, time.Hour)).ID, must(s.root.Grant(ctx, time.Hour)).ID
	s.put("p/k/alive", "1", client.WithLease(alive))
	s.startBackup()
	s.put("p/k/ended", "1", client.WithLease(ended))
	s.put("p/k/differs", "1")
	s.put("p/k/same", "1")
	s.put("p0", "outside")
	before, many := repository.Goal{Revision: must(s.root.Revision(ctx))}, s.scan("p/many/", 0)
	s.deleteAll("p")
	must(s.root.RevokeWithRevision(ctx, ended))
	s.put("p/k/differs", "2")
	s.put("p/k/same", "1")
	s.put("p/k/new", "2")
	deleted, _ := s.awaitBackup()

	files, o := s.files.Clone(), PrefixOptions{Prefix: []byte("p/")}
	dry := s.from(files, before)
	dry.DryRun = true
	expectCounts(t, dry, o, Counts{Written: 1201, Unchanged: 1, WrittenBack: 1, Kept: 1, LeaseEnded: 1})
	if got := s.text("p"); got != "p/k/differs=2 p/k/new=2 p/k/same=1" {
		t.Fatalf("after the dry run: %.200s", got)
	}
	read := 0
	for _, op := range files.Operations() {
		if isRangeFile(op.Name) {
			read++
		}
	}
	if all := len(rangeFiles(files)); read == 0 || read > all*2/3 {
		t.Errorf("%d of %d range files were read for a third of the keys", read, all)
	}

	if result := expectCounts(t, s.from(files, before), o, Counts{Written: 1201, Unchanged: 1, WrittenBack: 1, Kept: 1, LeaseEnded: 1}); result.Keys != 1204 {
		t.Errorf("%+v", result)
	}
	if got := s.text("p/k/") + s.text("p0"); got != "p/k/alive=1 p/k/differs=2 p/k/new=2 p/k/same=1" || s.scan("p/k/alive", 0)[0].Lease != alive {
		t.Error(got)
	}
	if !slices.EqualFunc(s.scan("p/many/", 0), many, func(a, b client.KeyValue) bool { return bytes.Equal(a.Key, b.Key) && bytes.Equal(a.Value, b.Value) }) {
		t.Error("the keys differ from those that were deleted")
	}
	if events, err := nextEvents(ctx, s.root, "p/k/alive", deleted+1); len(events) != 1 {
		t.Errorf("a watch sees %v, %v", events, err)
	}
	expectCounts(t, s.from(files, before), o, Counts{Unchanged: 1202, WrittenBack: 1202, Kept: 1, LeaseEnded: 1})
	o.Overwrite = true
	expectCounts(t, s.from(files, before), o, Counts{Replaced: 1, Unchanged: 1202, WrittenBack: 1202, LeaseEnded: 1})
	expectCounts(t, s.from(files, before), PrefixOptions{Prefix: []byte("p/k/"), As: []byte("copy-")}, Counts{Written: 3, LeaseEnded: 1})
	if got := s.text("copy") + " " + s.text("p/k/d"); got != "copy-alive=1 copy-differs=1 copy-same=1 p/k/differs=1" || len(s.unfinished()) > 0 {
		t.Error(got, s.unfinished())
	}

	undoRevoke, warned := s.from(files, before), ""
	undoRevoke.Warn = func(text string) { warned += text }
	expectCounts(t, undoRevoke, o, Counts{Unchanged: 1203, WrittenBack: 1203, LeaseEnded: 1})
	if !strings.Contains(warned, "--drop-ended-leases") {
		t.Errorf("a key is left out with the warning %q", warned)
	}
	s.deleteAll("p/k/alive")
	o.DropEndedLeases = true
	expectCounts(t, undoRevoke, o, Counts{Written: 2, Unchanged: 1202, WrittenBack: 1202})
	if s.scan("p/k/ended", 0)[0].Lease != 0 || s.scan("p/k/alive", 0)[0].Lease != alive {
		t.Errorf("the keys are %+v", s.scan("p/k/", 0))
	}
	expectCounts(t, s.from(files, before), PrefixOptions{Prefix: []byte("none")}, Counts{})
}

func TestPrefixKeepsWhatIsWrittenMeanwhile(t *testing.T) {
	ctx, s := t.Context(), newSite(t, clustertest.Config{})
	lease := must(s.root.Grant(ctx, time.Hour)).ID
	s.put("leased", "old", client.WithLease(lease))
	for _, key := range []string{"absent", "changed", "created", "deleted", "differs"} {
		s.put(key, "old")
	}
	s.backUpOnce()
	s.deleteAll("")
	for _, key := range []string{"changed", "deleted", "differs"} {
		s.put(key, "seen")
	}
	c := s.beforeFirstWrite(s.from(s.files, repository.Goal{}), func() {
		s.put("changed", "new")
		s.put("created", "new")
		s.deleteAll("deleted")
	})
	expectCounts(t, c, PrefixOptions{Overwrite: true}, Counts{Written: 2, Replaced: 1, Kept: 3})
	if got := s.text(""); got != "absent=old changed=new created=new differs=old leased=old" {
		t.Error(got)
	}

	s.deleteAll("")
	c = s.beforeFirstWrite(s.from(s.files, repository.Goal{}), func() { must(s.root.RevokeWithRevision(ctx, lease)) })
	expectCounts(t, c, PrefixOptions{}, Counts{Written: 5, LeaseEnded: 1})
}

// TestInterruptedPrefix repeats a restore of the newest revision when that has the delete.
func TestInterruptedPrefix(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	ctx, s := t.Context(), newSite(t, clustertest.Config{})
	s.fill("p/", 6000)
	s.backUpOnce()
	s.deleteAll("p/")
	interrupt := func(o PrefixOptions) {
		t.Helper()
		first, kill := context.WithCancel(ctx)
		defer kill()
		c := s.from(s.files, repository.Goal{})
		c.Progress = func(p Progress) {
			if p.Phase == "writing keys" {
				kill()
			}
		}
		if result, err := Prefix(first, c, o); !errors.Is(err, context.Canceled) || !result.TargetChanged {
			t.Fatalf("%+v, %v", result, err)
		}
	}
	o := PrefixOptions{Prefix: []byte("p/")}
	interrupt(PrefixOptions{Prefix: o.Prefix, As: []byte("q/")})
	interrupt(o)
	if records := s.unfinished(); len(records) != 2 || string(records[0].Target) != "p/" || records[0].Command != "restore it" {
		t.Fatal(records)
	}
	s.backUpOnce()
	result := must(Prefix(ctx, s.from(s.files, repository.Goal{}), o))
	if !result.Resumed || result.Written == 0 || result.Written+result.Unchanged != 6000 || len(s.scan("p/", 0)) != 6000 {
		t.Errorf("%+v", result)
	}
	target := s.from(s.files, repository.Goal{}).Target
	if cancelled := must(Cancel(ctx, target, o.Prefix)); len(cancelled) != 0 {
		t.Errorf("the finished one is cancelled: %v", cancelled)
	}
	if cancelled := must(Cancel(ctx, target, nil)); len(cancelled) != 1 || string(cancelled[0].Target) != "q/" || len(s.unfinished()) > 0 || s.text("q/") == "" {
		t.Errorf("cancelled %v; left %v", cancelled, s.unfinished())
	}
}

func TestPrefixOfAnotherCluster(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	ctx, source := t.Context(), newSite(t, clustertest.Config{})
	source.fill("many/", 200)
	must(source.root.Grant(ctx, time.Hour, client.WithLease(7)))
	source.put("p/leased", "1", client.WithLease(7))
	source.put("p/plain", "1")
	source.put("long", "1")
	source.put("long"+strings.Repeat("g", client.KeyBytesMax-4), "1")
	source.backUpOnce()

	other := newSite(t, clustertest.Config{})
	must(other.root.Grant(ctx, time.Hour, client.WithLease(7)))
	c := other.from(source.files, repository.Goal{})
	for _, as := range []string{"longer", ""} {
		if _, err := Prefix(ctx, c, PrefixOptions{Prefix: []byte("long"), As: []byte(as)}); !errors.Is(err, ErrKeyLength) || other.text("") != "" {
			t.Errorf("as %q: %v; the cluster has %.100s", as, err, other.text(""))
		}
	}
	expectCounts(t, c, PrefixOptions{Prefix: []byte("long"), As: []byte("same")}, Counts{Written: 2})
	expectCounts(t, c, PrefixOptions{Prefix: []byte("p/")}, Counts{Written: 1, LeaseEnded: 1})

	split := &pb.SplitShardRequest{}
	for i := range 70 { // more shards than a batch may have
		split.Keys = append(split.Keys, fmt.Appendf(nil, "many/%05d", i))
	}
	must(other.admin.SplitShard(ctx, split))
	expectCounts(t, c, PrefixOptions{Prefix: []byte("many/")}, Counts{Written: 200})

	restored := newSite(t, clustertest.Config{})
	c = restored.from(source.files, repository.Goal{})
	must(Everything(ctx, c, EverythingOptions{}))
	restored.deleteAll("p/")
	expectCounts(t, c, PrefixOptions{Prefix: []byte("p/")}, Counts{Written: 2})
}

// TestPrefixAmongLargeValues has more bytes in the cluster's range than a page holds.
func TestPrefixAmongLargeValues(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	s, large := newSite(t, clustertest.Config{}), strings.Repeat("v", batchBytesMax)
	for _, key := range []string{"a", "c", "e", "g"} {
		s.put(key, "1")
	}
	s.put("h", large+large)
	s.backUpOnce()
	s.deleteAll("e")
	s.deleteAll("h")
	for _, key := range []string{"a", "b", "d", "f"} {
		s.put(key, large)
	}
	expectCounts(t, s.from(s.files, repository.Goal{}), PrefixOptions{}, Counts{Written: 2, Unchanged: 2, Kept: 1})
}

func TestOutboxOfAClusterWithHigherRevisions(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	ctx, source, target := t.Context(), newSite(t, clustertest.Config{}), newSite(t, clustertest.Config{})
	appendTo := func(s *site, value string) error {
		_, _, err := s.root.Append(ctx, []byte("o/"), nil, []byte(value))
		return err
	}
	must(source.admin.AdvanceRevision(ctx, &pb.AdvanceRevisionRequest{Revision: 1e6}))
	if err := appendTo(source, "old"); err != nil {
		t.Fatal(err)
	}
	source.backUpOnce()
	c, o := target.from(source.files, repository.Goal{}), PrefixOptions{Prefix: []byte("o/")}
	o.MinRevision = must(Prefix(ctx, c, o)).Revision
	if err := appendTo(target, "hidden"); err == nil || !strings.Contains(err.Error(), "--min-revision") {
		t.Fatalf("an append below the restored key: %v", err)
	}
	must(Prefix(ctx, c, o))
	raised := target.put("other", "")
	if err := appendTo(target, "new"); err != nil {
		t.Fatal(err)
	}
	must(Prefix(ctx, c, o)) // it compacts nothing now
	must(target.root.GetAt(ctx, []byte("other"), raised))
	if rows := target.scan("o/", 0); len(rows) != 2 || string(rows[1].Value) != "new" {
		t.Errorf("the outbox has %s", target.text("o/"))
	}
}
