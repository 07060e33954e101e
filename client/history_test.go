package client_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
)

// inBothVersions runs a test in a cluster that serves whole pages of history, and in one that does not.
func inBothVersions(t *testing.T, test func(*testing.T, *client.Client)) {
	for _, version := range []clusterversion.Version{clusterversion.V15, clusterversion.V16} {
		t.Run(fmt.Sprint(version), func(t *testing.T) {
			address, stop := startNodeAt(version)
			defer stop()
			c := must(client.Open(t.Context(), client.Options{Endpoints: []string{address}, Logger: quiet()}))
			defer c.Close()
			test(t, c)
		})
	}
}

func TestHistory(t *testing.T) { inBothVersions(t, testHistory) }

func testHistory(t *testing.T, c *client.Client) {
	ctx, key := t.Context(), []byte("k")
	if page := must(c.History(ctx, key, client.HistoryOptions{})); page.Versions != nil || page.Compacted != 0 {
		t.Errorf("a new key has %+v", page)
	}
	var want []string
	for range 3 {
		for _, value := range []string{"one", ""} {
			want = append(want, fmt.Sprint(must(c.Put(ctx, key, []byte(value))), false, value))
		}
		must(c.Put(ctx, []byte("k\x00"), nil))
		want = append(want, fmt.Sprint(must(c.Delete(ctx, key)), true, ""))
		must(c.Delete(ctx, key)) // changes nothing
	}
	slices.Reverse(want)
	for limit := range 4 {
		var got []string
		for o, more := (client.HistoryOptions{Limit: limit}), true; more; more = o.Revision != 0 {
			page := must(c.History(ctx, key, o))
			for _, v := range page.Versions {
				got = append(got, fmt.Sprint(v.Revision, v.Deleted, string(v.Value)))
			}
			o.Revision = page.Next
		}
		if !slices.Equal(got, want) {
			t.Errorf("in pages of %d: %q, want %q", limit, got, want)
		}
	}
	_, err := c.History(ctx, key, client.HistoryOptions{Revision: 1 << 40})
	if !errors.Is(err, client.ErrFutureRevision) {
		t.Errorf("in the future: %v", err)
	}
	for key, o := range map[string]client.HistoryOptions{"": {}, "a": {Limit: -1}, "b": {Revision: 1<<64 - 1}} {
		if _, err := c.History(ctx, []byte(key), o); !errors.As(err, new(*client.InvalidError)) {
			t.Errorf("%q, %+v: %v", key, o, err)
		}
	}
}

func TestAPageOfHistoryTakesOneRequest(t *testing.T) {
	c, stop := exampleClient()
	defer stop()
	const versions, limit = 2500, 1000
	ctx, key := t.Context(), []byte("k")
	var puts []client.BatchOp
	for i := range versions {
		puts = append(puts, client.PutOp(key, fmt.Append(nil, i+1)))
		puts[i].NextRevision = true
	}
	must(c.Batch(ctx, client.BatchRequest{Then: puts}))
	left := uint64(versions)
	for o := (client.HistoryOptions{Limit: limit}); left > 0; {
		before := c.Router().Stats().Attempts
		page := must(c.History(ctx, key, o))
		requests := c.Router().Stats().Attempts - before
		if requests != 1 || len(page.Versions) != min(limit, int(left)) {
			t.Fatalf("%d of %d versions in %d requests", len(page.Versions), left, requests)
		}
		for _, v := range page.Versions {
			if v.Version != left || string(v.Value) != fmt.Sprint(left) || string(v.Key) != "k" {
				t.Fatalf("version %d is %+v", left, v)
			}
			left--
		}
		o.Revision = page.Next
	}
}

func TestHistoryEndsAtACompaction(t *testing.T) {
	inBothVersions(t, func(t *testing.T, c *client.Client) {
		ctx, key := t.Context(), []byte("k")
		var revisions []client.Revision // puts and deletes alternate
		for range 3 {
			revisions = append(revisions, must(c.Put(ctx, key, []byte("v"))), must(c.Delete(ctx, key)))
		}
		for i, compacted := range revisions {
			check(c.Compact(ctx, compacted))
			page := must(c.History(ctx, key, client.HistoryOptions{KeysOnly: true}))
			var got []client.Revision
			for _, v := range slices.Backward(page.Versions) {
				if got = append(got, v.Revision); v.Value != nil {
					t.Errorf("%+v has a value", v)
				}
			}
			if !slices.Equal(got, revisions[i:]) || page.Next != 0 || page.Compacted > compacted ||
				(i > 0 && page.Compacted != compacted) {
				t.Errorf("compacted at %d: %+v", compacted, page)
			}
			page = must(c.History(ctx, key, client.HistoryOptions{Revision: compacted - 1}))
			if i > 0 && (page.Versions != nil || page.Compacted != compacted) {
				t.Errorf("below the compaction at %d: %+v", compacted, page)
			}
		}
	})
}

func TestAPageOfHistoryEndsAfter16MiB(t *testing.T) {
	c, stop := exampleClient()
	defer stop()
	ctx, key := t.Context(), []byte("k")
	for range 20 {
		must(c.Put(ctx, key, make([]byte, 1<<20)))
	}
	first := must(c.History(ctx, key, client.HistoryOptions{}))
	rest := must(c.History(ctx, key, client.HistoryOptions{Revision: first.Next}))
	if n := len(first.Versions); n < 16 || n+len(rest.Versions) != 20 || first.Next == 0 || rest.Next != 0 {
		t.Errorf("%d versions and %d", n, len(rest.Versions))
	}
}
