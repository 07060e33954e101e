package client_test

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"testing"

	"pgregory.net/rapid"

	"github.com/kiloraft/kiloraft/client"
)

func TestListAgreesWithAScan(t *testing.T) {
	t.Parallel()
	c, stop := exampleClient() // has a border between two shards
	defer stop()
	ctx, letter := t.Context(), rapid.SampledFrom([]byte("/a0\x00\xff"))
	rapid.Check(t, func(t *rapid.T) {
		if rapid.IntRange(0, 9).Draw(t, "clear") == 5 {
			must(c.DeleteRange(ctx, nil, nil))
		}
		var pairs []client.KeyValue
		for _, key := range rapid.SliceOfN(rapid.SliceOfN(letter, 1, 6), 30, 100).Draw(t, "keys") {
			pairs = append(pairs, client.KeyValue{Key: key})
		}
		_, errs := c.MultiPut(ctx, pairs)
		check(errors.Join(errs...))
		o := client.ListOptions{
			Prefix: rapid.SliceOfN(letter, 0, 2).Draw(t, "prefix"), Start: rapid.SliceOfN(letter, 0, 2).Draw(t, "start"),
			Delimiter: rapid.SliceOfN(letter, 1, 2).Draw(t, "delimiter"), Limit: rapid.IntRange(0, 9).Draw(t, "limit") * 7,
		}
		var got, want []client.Child
		for kv, err := range c.Scan(ctx, client.ScanOptions{Start: o.Start}) {
			child := client.Child{Key: must(kv, err).Key}
			for n := len(kv.Key); n > len(o.Prefix)+len(o.Delimiter); n-- {
				if bytes.HasSuffix(kv.Key[:n], o.Delimiter) {
					child = client.Child{Key: kv.Key[:n], IsPrefix: true}
				}
			}
			if bytes.HasPrefix(kv.Key, o.Prefix) && (want == nil || !reflect.DeepEqual(want[len(want)-1], child)) {
				want = append(want, child)
			}
		}
		for more := true; more; {
			page, resume, err := c.ListPage(ctx, o)
			got, o.Start, more = append(got, must(page, err)...), resume, resume != nil
		}
		if !reflect.DeepEqual(got, want) {
			t.Fatalf("got %v, want %v", got, want)
		}
	})
}

func TestListSkipsKeysAndReadsOneRevision(t *testing.T) {
	c, stop := exampleClient()
	defer stop()
	ctx, pairs := t.Context(), make([]client.KeyValue, 6000)
	for i := range pairs {
		pairs[i].Key = fmt.Appendf(nil, "a/%d/%d", i%3, i)
	}
	_, errs := c.MultiPut(ctx, pairs)
	check(errors.Join(errs...))
	var children []client.Child
	before := c.Router().Stats().Operations
	for child, err := range c.List(ctx, client.ListOptions{Prefix: []byte("a/"), Delimiter: []byte("/")}) {
		children = append(children, must(child, err))
		must(c.Put(ctx, []byte("a/later"), nil))
	}
	expectChildren(t, children, "a/0/ a/1/ a/2/")
	if requests := c.Router().Stats().Operations - before; requests > 20 { // with the puts, and the router's own
		t.Errorf("it took %d requests", requests)
	}
	if _, _, err := c.ListPage(ctx, client.ListOptions{}); !errors.As(err, new(*client.InvalidError)) {
		t.Errorf("without a delimiter: %v", err)
	}
}
