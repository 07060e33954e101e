package client_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/client/clienttest"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// neighbors returns the keys just outside a namespace.
func neighbors(prefix []byte) [][]byte {
	below := slices.Concat(prefix[:len(prefix)-1], []byte{prefix[len(prefix)-1] - 1, 0xff})
	if end := client.PrefixEnd(prefix); end != nil {
		return [][]byte{below, prefix, end}
	}
	return [][]byte{below, prefix}
}

// putNeighbors returns a check that all keys outside a namespace are still its neighbors, and unchanged.
func putNeighbors(c *client.Client, prefix []byte, opts ...client.CallOption) (verify func(*testing.T)) {
	ctx := context.Background()
	outside := func() string {
		rows := all(c.Scan(ctx, client.ScanOptions{}))
		return fmt.Sprint(slices.DeleteFunc(rows, func(kv client.KeyValue) bool {
			return len(kv.Key) > len(prefix) && bytes.HasPrefix(kv.Key, prefix)
		}))
	}
	for _, key := range neighbors(prefix) {
		must(c.Put(ctx, key, []byte("outside"), opts...))
	}
	before := outside()
	return func(t *testing.T) {
		if after := outside(); after != before {
			t.Errorf("outside the namespace %s has become %s", before, after)
		}
	}
}

func all[T any](sequence iter.Seq2[T, error]) (list []T) {
	for x, err := range sequence {
		list = append(list, must(x, err))
	}
	return list
}

func TestSuiteInANamespace(t *testing.T) {
	cputest.Long(t)
	cluster, root := openCluster(t, 3)
	prefix := []byte("tenant\xff")
	for _, key := range []string{"", "\x00", "@", "M", "\x90"} {
		cluster.Split(shard.UserKey(slices.Concat(prefix, []byte(key))))
	}
	cluster.Publish()
	defer putNeighbors(root, prefix)(t)
	clienttest.RunInNamespace(t, prefix, func(t *testing.T) *client.Client { return openDirect(t, cluster) })
}

// inNamespace is a namespace whose keys a, b/1 and c have the value v. They and its neighbors have one lease.
type inNamespace struct {
	*client.Client
	ctx    context.Context
	root   *client.Client
	prefix []byte
	lease  client.LeaseID
	before client.Revision // of all these keys
}

// stored returns the keys of the namespace as the cluster has them.
func (n *inNamespace) stored() (keys []string) {
	o := client.ScanOptions{Start: append(bytes.Clone(n.prefix), 0), End: client.PrefixEnd(n.prefix)}
	for _, kv := range all(n.root.Scan(n.ctx, o)) {
		keys = append(keys, string(kv.Key[len(n.prefix):]))
	}
	return keys
}

func namesOf(rows ...client.KeyValue) (keys []string) {
	for _, kv := range rows {
		keys = append(keys, string(kv.Key))
	}
	return keys
}

// events returns the keys of a watch's events so far, each with that of its previous value.
func (n *inNamespace) events(o client.WatchOptions) (keys []string) {
	o.From, o.Previous = n.before+1, true
	w := must(n.Watch(n.ctx, o))
	defer w.Close()
	for newest, at := must(w.RequestProgress(n.ctx)), n.before; at < newest; {
		res := must(w.Next())
		for _, e := range res.Events {
			if keys = append(keys, string(e.Key)); e.Previous != nil {
				keys = append(keys, "was "+string(e.Previous.Key))
			}
		}
		at = res.Revision
	}
	return keys
}

func (n *inNamespace) campaign() (*client.Lock, func()) {
	s := must(n.NewSession(n.ctx, time.Minute))
	return must(s.Campaign(n.ctx, "vote", []byte("me"))), func() { check(s.Close(n.ctx)) }
}

type results = []any

// namespaceCalls has a case for each method of Client that takes or returns keys.
var namespaceCalls = []struct {
	methods, want string
	call          func(n *inNamespace) results
}{
	{"Get GetAt MultiGet", "[a] v [c] [a c] v", func(n *inNamespace) results {
		kv, found := must(n.Get(n.ctx, []byte("a"))), must(n.MultiGet(n.ctx, [][]byte{{'a'}, {'c'}}))
		old := must(n.GetAt(n.ctx, []byte("c"), must(n.Revision(n.ctx))))
		return results{namesOf(kv), string(kv.Value), namesOf(old), namesOf(found...), string(found[1].Value)}
	}},
	{"Append", "true true", func(n *inNamespace) results {
		key, revision, err := n.Append(n.ctx, []byte("z/"), nil, nil)
		check(err)
		return results{bytes.Equal(key, client.StampedKey([]byte("z/"), revision, 0, nil)), slices.Contains(n.stored(), string(key))}
	}},
	{"Put MultiPut Delete CompareAndSwap", "[] true [b/1 c d e f g]", func(n *inNamespace) results {
		must(n.Put(n.ctx, []byte("d"), nil))
		must(n.Put(n.ctx, []byte("e"), nil, client.WithTTL(time.Hour)))
		_, errs := n.MultiPut(n.ctx, []client.KeyValue{{Key: []byte("f")}})
		must(n.Delete(n.ctx, []byte("a")))
		return results{errs, must(n.CompareAndSwap(n.ctx, []byte("g"), client.IfAbsent(), nil)).Swapped, n.stored()}
	}},
	{"Scan Count", "[a b/1 c] [c b/1 a] [b/1 c] [b/1 a] 3", func(n *inNamespace) (r results) {
		for _, o := range []client.ScanOptions{{}, {Reverse: true}, {Start: []byte("b")},
			{End: []byte("c"), Reverse: true}} {
			r = append(r, namesOf(all(n.Scan(n.ctx, o))...))
		}
		return append(r, must(n.Count(n.ctx, nil, nil, 0)))
	}},
	{"ScanPage", "[a] [b/1] [c] [c] [b/1] [a]", func(n *inNamespace) (r results) {
		for _, reverse := range []bool{false, true} {
			for o := (client.ScanOptions{PageRows: 1, Reverse: reverse}); ; {
				rows, resume, err := n.ScanPage(n.ctx, o)
				if len(must(rows, err)) > 0 {
					r = append(r, namesOf(rows...))
				}
				if resume == nil {
					break
				} else if reverse {
					o.End = resume
				} else {
					o.Start = resume
				}
			}
		}
		return r
	}},
	{"List ListPage", "3 b/ c", func(n *inNamespace) results {
		o := client.ListOptions{Delimiter: []byte("/")}
		children := all(n.List(n.ctx, o))
		o.Limit = 2
		page, resume, err := n.ListPage(n.ctx, o)
		return results{len(children), string(must(page, err)[1].Key), string(resume)}
	}},
	{"Batch", "true [c b/1 a] [a] 2 [a ab]", func(n *inNamespace) results {
		newest := must(n.Revision(n.ctx))
		scan := client.ScanOp(nil, nil)
		scan.Reverse = true
		res := must(n.Batch(n.ctx, client.BatchRequest{
			Compares: []client.Compare{client.Unchanged(nil, nil, newest), {Key: []byte("a"), If: client.IfPresent()}},
			Then: []client.BatchOp{scan, client.GetOp([]byte("a")), client.DeleteRangeOp([]byte("b"), nil),
				client.PutOp([]byte("ab"), nil)},
		}))
		r := res.Results
		return results{res.Held, namesOf(r[0].Rows...), namesOf(r[1].KeyValue), r[2].Deleted, n.stored()}
	}},
	{"Batch", "[a b/1 c] 3 []", func(n *inNamespace) results {
		ops := []client.BatchOp{client.ScanOp(nil, nil), client.DeleteAllOp(nil, nil)}
		r := must(n.Batch(n.ctx, client.BatchRequest{Then: ops})).Results
		return results{namesOf(r[0].Rows...), r[1].Deleted, n.stored()}
	}},
	{"Add", "2 [a b/1 c n] a", func(n *inNamespace) results {
		sum, _, err := n.Add(n.ctx, []byte("n"), 2)
		check(err)
		_, _, err = n.Add(n.ctx, []byte("a"), 1)
		failure, _ := errors.AsType[*client.CounterError](err)
		return results{sum, n.stored(), string(failure.Key)}
	}},
	{"DeleteRange", "3 []", func(n *inNamespace) results {
		return results{must(n.DeleteRange(n.ctx, nil, nil)).Deleted, n.stored()}
	}},
	{"History", "1 [a] v", func(n *inNamespace) results {
		page := must(n.History(n.ctx, []byte("a"), client.HistoryOptions{Limit: 1}))
		return results{len(page.Versions), namesOf(page.Versions[0].KeyValue), string(page.Versions[0].Value)}
	}},
	{"Watch", "[a b/1 c c was c] [a] [b/1 c c was c] [a] []", func(n *inNamespace) (r results) {
		must(n.Delete(n.ctx, []byte("c")))
		for _, o := range []client.WatchOptions{{}, {Key: []byte("a")}, {Start: []byte("b")},
			{End: []byte("b")}, {End: []byte{0}}} {
			r = append(r, n.events(o))
		}
		return r
	}},
	{"LeaseKeys", "[a b/1 c]", func(n *inNamespace) results {
		return results{fmt.Sprintf("%s", all(n.LeaseKeys(n.ctx, n.lease)))}
	}},
	{"NewSession Leader ObserveLeader", "true vote/ me me true", func(n *inNamespace) (r results) {
		lock, stop := n.campaign()
		defer stop()
		guarded := client.BatchRequest{Compares: []client.Compare{lock.Guard()},
			Then: []client.BatchOp{client.GetOp([]byte("a"))}}
		r = results{must(n.Batch(n.ctx, guarded)).Held, n.stored()[3][:5], string(must(n.Leader(n.ctx, "vote")).Value)}
		for leader, err := range n.ObserveLeader(n.ctx, "vote") {
			r = append(r, string(must(leader, err).Value))
			break
		}
		_, err := n.root.Leader(n.ctx, "vote")
		check(lock.Unlock(n.ctx))
		return append(r, errors.Is(err, client.ErrNotFound))
	}},
	// The put leaves of the cleared range a piece before the first possible key.
	{"Transact", "[a b/1 c] [\x00]", func(n *inNamespace) results {
		var rows []client.KeyValue
		must(n.Transact(n.ctx, func(tx *client.Tx) error {
			rows = all(tx.Scan(client.ScanOptions{}))
			return errors.Join(tx.ClearRange(nil, nil), tx.Put([]byte{0}, nil))
		}))
		return results{namesOf(rows...), n.stored()}
	}},
	{"Begin", "[a] true a", func(n *inNamespace) results {
		tx := must(n.Begin(n.ctx))
		found := must(tx.MultiGet(keys("a", "b")))
		must(n.Delete(n.ctx, []byte("a")))
		check(tx.Put([]byte("d"), nil))
		_, err := tx.Commit()
		return results{namesOf(*found[0]), found[1] == nil, conflictKey(err)}
	}},
	{"WithPrefix Close", "[1] [a b/1 c] <nil> [a c]", func(n *inNamespace) results {
		inner := n.WithPrefix([]byte("b")).WithPrefix([]byte("/"))
		r := results{namesOf(all(inner.Scan(n.ctx, client.ScanOptions{}))...),
			namesOf(all(n.WithPrefix(nil).Scan(n.ctx, client.ScanOptions{}))...), inner.Close()}
		must(inner.DeleteRange(n.ctx, nil, nil))
		return append(r, n.stored())
	}},
}

// keylessMethods neither take nor return keys.
const keylessMethods = "AskLessor Cluster Compact Grant KeepAlive KeepAliveAll Leases NewOperation Revision " +
	"Revisions Revoke RevokeWithRevision Router TimeToLive"

// expectAllMethods fails unless each method of a value is among the names.
func expectAllMethods(t *testing.T, value any, names, table string) {
	t.Helper()
	for m := range reflect.TypeOf(value).Methods() {
		if !slices.Contains(strings.Fields(names), m.Name) {
			t.Errorf("%T.%s has no case in %s", value, m.Name, table)
		}
	}
}

func TestCallsStayInTheirNamespace(t *testing.T) {
	root, stop := exampleClient()
	defer stop()
	ctx, covered := t.Context(), keylessMethods
	for _, prefix := range [][]byte{[]byte("app/"), []byte("a\xff"), []byte("\xff\xff")} {
		for _, c := range namespaceCalls {
			covered += " " + c.methods
			t.Run(client.FormatKey(prefix)+" "+c.methods, func(t *testing.T) {
				must(root.DeleteRange(ctx, nil, nil))
				n := &inNamespace{Client: root.WithPrefix(prefix), ctx: ctx, root: root, prefix: prefix,
					lease: must(root.Grant(ctx, time.Hour)).ID, before: must(root.Revision(ctx))}
				defer putNeighbors(root, prefix, client.WithLease(n.lease))(t)
				for _, key := range []string{"a", "b/1", "c"} {
					must(root.Put(ctx, slices.Concat(prefix, []byte(key)), []byte("v"), client.WithLease(n.lease)))
				}
				if got := strings.TrimSuffix(fmt.Sprintln(c.call(n)...), "\n"); got != c.want {
					t.Errorf("got %q, want %q", got, c.want)
				}
			})
		}
	}
	expectAllMethods(t, root, covered, "namespaceCalls or keylessMethods")
}

func TestRefusalsInANamespace(t *testing.T) {
	_, root := openCluster(t, 1)
	prefix := []byte("tenant/")
	ctx, c, a := t.Context(), root.WithPrefix(prefix), []byte("a")
	defer putNeighbors(root, bytes.Clone(prefix))(t)
	clear(prefix) // the client has a copy
	longest := bytes.Repeat(a, client.KeyBytesMax-len(prefix))
	must(c.Put(ctx, longest, nil))
	if n := must(c.Count(ctx, longest, append(bytes.Clone(longest), 0), 0)); n != 1 {
		t.Errorf("the range of the longest key has %d keys", n)
	}
	batch := func(ops ...client.BatchOp) error { return errorOf(c.Batch(ctx, client.BatchRequest{Then: ops})) }
	expect := func(err error, text string) {
		t.Helper()
		invalid, ok := errors.AsType[*client.InvalidError](err)
		if !ok || invalid.Error() != text || strings.Contains(err.Error(), "tenant") {
			t.Errorf("got %.300v, want %s", err, text)
		}
	}
	for key, text := range map[string]string{ //order-free: independent cases
		"":                    "key is empty; a key has at least 1 byte",
		string(longest) + "a": "key has 8,193 bytes with the client's prefix of 7, the limit is 8,192",
	} {
		key := []byte(key)
		_, errs := c.MultiPut(ctx, []client.KeyValue{{Key: key}})
		for _, err := range []error{
			errs[0], errorOf(c.Put(ctx, key, nil)), errorOf(c.Get(ctx, key)), errorOf(c.Delete(ctx, key)),
			errorOf(c.MultiGet(ctx, [][]byte{key})), errorOf(c.CompareAndSwap(ctx, key, client.IfAbsent(), nil)),
			errorOf(c.Watch(ctx, client.WatchOptions{Key: key})), errorOf(c.History(ctx, key, client.HistoryOptions{})),
			batch(client.DeleteOp(key)), errorOf(c.Transact(ctx, func(tx *client.Tx) error { return tx.Put(key, nil) })),
		} {
			expect(err, text)
		}
	}
	expect(batch(client.PutOp(a, nil), client.DeleteOp(a)), `batch writes key "a" twice in one list`)
	expect(batch(client.PutOp(a, nil), client.DeleteAllOp(nil, nil)), `batch writes key "a" twice in one list`)
	expect(errorOf(c.Count(ctx, []byte("b"), a, 0)), `range is inverted: it ends at "a", before it starts`)
	expect(errorOf(c.Count(ctx, append(longest, 0, 0), nil, 0)),
		"range has a bound that, with the client's prefix, is longer than any key")
	expect(errorOf(c.WithPrefix(longest).Count(ctx, nil, nil, 0)),
		"prefix has 8,192 bytes, which leaves no room for a key; the limit for both is 8,192")
}

func TestLimitsAreNamedWithinTheNamespace(t *testing.T) {
	cluster, root := openCluster(t, 1)
	c := root.WithPrefix([]byte("tenant/"))
	//order-free: independent cases
	for prefix, want := range map[string]string{"ten": "", "tenant/": "", "tenant/logs/": "logs/"} {
		cluster.Change(func() {
			cluster.Answer = func(_ shard.NodeID, q *shard.Request, cmd *shard.Command) (shard.Response, bool) {
				if cmd.Kind == shard.KindPut {
					return shard.Response{ID: q.ID, Err: &shard.QuotaError{Prefix: prefix, Keys: 1}}, true
				}
				limited := &shard.RateLimitError{Prefix: prefix, Rate: 1, RetryAfter: time.Millisecond}
				return shard.Response{ID: q.ID, Err: limited}, cmd.Kind == shard.KindGet
			}
		})
		_, err := c.Put(t.Context(), []byte("logs/1"), nil)
		if quota, ok := errors.AsType[*client.QuotaError](err); !ok || quota.Prefix != want {
			t.Errorf("a quota of %q: %v", prefix, err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		go func(before uint64) {
			for root.Router().Stats().RetriesBusy == before {
				time.Sleep(time.Millisecond)
			}
			cancel()
		}(root.Router().Stats().RetriesBusy)
		_, err = c.Get(ctx, []byte("logs/1"))
		if limited, ok := errors.AsType[*client.RateLimitError](err); !ok || limited.Prefix != want {
			t.Errorf("a rate of %q: %v", prefix, err)
		}
	}
}

func TestGuardInAnotherNamespace(t *testing.T) {
	root, stop := exampleClient()
	defer stop()
	ctx, clients := t.Context(), []*client.Client{root, root.WithPrefix([]byte("a/")), root.WithPrefix([]byte("b/"))}
	for _, holder := range clients[:2] {
		session := must(holder.NewSession(ctx, time.Minute))
		lock := must(session.Lock(ctx, "lock"))
		write := client.BatchRequest{Compares: []client.Compare{lock.Guard()},
			Then: []client.BatchOp{client.PutOp([]byte("k"), nil)}}
		expect := func(held bool) {
			for i, c := range clients {
				if res := must(c.Batch(ctx, write)); res.Held != held {
					t.Errorf("client %d: the guard holds: %t", i, res.Held)
				}
			}
		}
		expect(true)
		check(session.Close(ctx))
		expect(false)
	}
}
