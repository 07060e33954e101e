package replica

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// testCaller is a Caller whose rights the test sets.
type testCaller struct {
	rights  *auth.Rights
	lost    bool
	refused []shard.Kind
}

func (c *testCaller) Admitted() bool { return !c.lost }

func (*testCaller) IsOperator() bool { return false }

func (*testCaller) Compacted(shard.Revision, error) {}

func (c *testCaller) Rights() *auth.Rights { return c.rights }

func (c *testCaller) Refused(kind shard.Kind, _ *shard.DeniedError) {
	c.refused = append(c.refused, kind)
}

func rightsOf(user string, permissions ...auth.Permission) *auth.Rights {
	p := &auth.Policy{Users: []auth.User{{Name: user, Roles: []string{"role"}}}, Roles: []auth.Role{{Name: "role", Permissions: permissions}}}
	return auth.NewView(p).Rights(user)
}

func rootRights() *auth.Rights {
	return auth.NewView(&auth.Policy{Users: []auth.User{{Name: "boss", Roles: []string{auth.Root}}}}).Rights("boss")
}

func permission(access auth.Access, key, rangeEnd string) auth.Permission {
	return auth.Permission{Access: access, Key: []byte(key), RangeEnd: []byte(rangeEnd)}
}

// answerTo sends a command as a user to a shard that the store lacks. It returns what the check of the command has made of it:
// nil if the command has got as far as the search for its shard.
func (h *testStore) answerTo(rights *auth.Rights, c shard.Command) error {
	h.t.Helper()
	caller := &testCaller{rights: rights}
	st, err := h.store.OpenUserStream(1, 1, caller)
	if err != nil {
		h.t.Fatal(err)
	}
	defer st.Close()
	err = st.send(h.t, target(99), c).Err
	if denied := errors.Is(err, shard.ErrDenied); denied != (len(caller.refused) == 1) {
		h.t.Errorf("the answer is %v, and the caller is told of the refusals %v", err, caller.refused)
	}
	if errors.As(err, new(*shard.WrongShardError)) {
		return nil
	}
	return err
}

// keyPath is one way to name keys in a command. A path to a single key ignores end.
type keyPath struct {
	name    string
	access  auth.Access
	ranged  bool
	command func(start, end []byte) shard.Command
}

// ownKey is a key that every user of these tests may read and write.
var ownKey = shard.UserKey([]byte("own"))

func keyPaths() []keyPath {
	with := func(name string, access auth.Access, c shard.Command) keyPath {
		ranged := c.Kind.IsRange() || c.Kind == shard.KindWatch
		return keyPath{name, access, ranged, func(start, end []byte) shard.Command {
			if c.Key = start; ranged {
				c.Key, c.Start, c.End = nil, start, end
			}
			return c
		}}
	}
	paths := []keyPath{
		with("get", auth.Read, shard.Command{Kind: shard.KindGet}),
		with("get at any replica", auth.Read, shard.Command{Kind: shard.KindGet, Revision: 5, AnyReplica: true}),
		with("history", auth.Read, shard.Command{Kind: shard.KindHistory, Revision: 5}),
		with("put", auth.Write, shard.Command{Kind: shard.KindPut}),
		with("put with a lease, marked", auth.Write, shard.Command{Kind: shard.KindPut, Lease: 7, Retry: true}),
		with("delete", auth.Write, shard.Command{Kind: shard.KindDelete}),
		with("reserve", auth.Write, shard.Command{Kind: shard.KindReserve, Age: 1}),
		with("end of a reservation", auth.Write, shard.Command{Kind: shard.KindReserve, Age: 1, Cancel: true}),
		{"reserve of a range", auth.Write, true, func(start, end []byte) shard.Command {
			key := shard.MaxKey(start, shard.UserKey([]byte{0}))
			return shard.Command{Kind: shard.KindReserve, Key: key, Start: start, End: end, Age: 1}
		}},
		with("scan", auth.Read, shard.Command{Kind: shard.KindScan}),
		with("scan in reverse, with a limit", auth.Read, shard.Command{Kind: shard.KindScan, Reverse: true, Limit: 1}),
		with("scan of keys at any replica", auth.Read, shard.Command{Kind: shard.KindScan, KeysOnly: true, Revision: 5, AnyReplica: true}),
		with("count", auth.Read, shard.Command{Kind: shard.KindScan, CountOnly: true}),
		with("delete-range", auth.ReadWrite, shard.Command{Kind: shard.KindDeleteRange, Limit: 1}),
		with("watch", auth.Read, shard.Command{Kind: shard.KindWatch}),
		with("watch in a bundle, of previous values", auth.Read, shard.Command{Kind: shard.KindWatch, Watch: shard.WatchPrevious, Op: shard.OpID{Sequence: 3}}),
	}
	own := shard.BatchOp{Kind: shard.KindGet, Key: ownKey}
	for kind := shard.CompareValue; kind <= shard.ComparePredicate; kind++ {
		ranged := kind == shard.CompareUnchanged
		paths = append(paths, keyPath{fmt.Sprint("compare of kind ", kind), auth.Read, ranged, func(start, end []byte) shard.Command {
			x := shard.Compare{Kind: kind, Key: start, End: end, Revision: 5, Predicate: &shard.Predicate{}}
			return shard.Command{Kind: shard.KindBatch, Compares: []shard.Compare{{Kind: shard.CompareAbsent, Key: ownKey}, x}, Then: []shard.BatchOp{own}}
		}})
	}
	for kind, access := range map[shard.Kind]auth.Access{shard.KindGet: auth.Read, shard.KindScan: auth.Read, shard.KindPut: auth.Write, shard.KindDelete: auth.Write, shard.KindDeleteRange: auth.Write,
		shard.KindAdd: auth.ReadWrite} {
		ops := func(start, end []byte) []shard.BatchOp {
			return []shard.BatchOp{own, {Kind: kind, Key: start, End: end}}
		}
		paths = append(paths, keyPath{kind.Name() + " in the first list", access, kind.IsRange(), func(start, end []byte) shard.Command {
			return shard.Command{Kind: shard.KindBatch, Then: ops(start, end)}
		}}, keyPath{kind.Name() + " in the second list", access, kind.IsRange(), func(start, end []byte) shard.Command {
			return shard.Command{Kind: shard.KindBatch, Then: []shard.BatchOp{own}, Else: ops(start, end)}
		}})
	}
	return append(paths, keyPath{"delete-all", auth.ReadWrite, true, func(start, end []byte) shard.Command {
		return shard.Command{Kind: shard.KindBatch, Else: []shard.BatchOp{{Kind: shard.KindDeleteAll, Key: start, End: end}}}
	}}, keyPath{"delete-if-present", auth.Write, false, func(key, _ []byte) shard.Command {
		return shard.Command{Kind: shard.KindBatch, Else: []shard.BatchOp{{Kind: shard.KindDeleteIfPresent, Key: key}}}
	}})
}

// check sends the path's command about [start, end) with some permissions. An empty end is unbounded.
func (p *keyPath) check(h *testStore, start, end string, allowed bool, permissions ...auth.Permission) {
	h.t.Helper()
	fullEnd := shard.UserKey([]byte(end))
	if end == "" {
		fullEnd = shard.UserSpan().End
	}
	rights := rightsOf("app", append(permissions, permission(auth.ReadWrite, "own", ""))...)
	err := h.answerTo(rights, p.command(shard.UserKey([]byte(start)), fullEnd))
	if allowed && err != nil || !allowed && (!errors.Is(err, shard.ErrDenied) || !strings.Contains(err.Error(), `user "app"`)) {
		h.t.Errorf("%s of [%q, %q) with %q: %v", p.name, start, end, permissions, err)
	}
}

// Every number that is a kind is decided here: by its keys, for every user, for root, or for nodes.
func TestEveryKindNeedsItsRight(t *testing.T) {
	h := newTestStore(t)
	// These are operations of a batch, with paths of their own.
	byKeys := map[shard.Kind]bool{shard.KindDeleteAll: true, shard.KindDeleteIfPresent: true, shard.KindAdd: true,
		shard.KindAppend: true}
	for _, p := range keyPaths() {
		byKeys[p.command(ownKey, nil).Kind] = true
		rangeEnd := ""
		if p.ranged {
			rangeEnd = "d"
		}
		p.check(h, "c", "d", false)
		for _, access := range []auth.Access{auth.Read, auth.Write, auth.ReadWrite} {
			p.check(h, "c", "d", access&p.access == p.access, permission(access, "c", rangeEnd))
		}
	}
	// The lessor checks the user of a command about leases.
	everybody := map[shard.Kind]bool{shard.KindAllocate: true, shard.KindWatchControl: true, shard.KindGrant: true, shard.KindRevoke: true,
		shard.KindKeepAlive: true, shard.KindTimeToLive: true, shard.KindLeaseKeys: true, shard.KindListLeases: true}
	allKeys := rightsOf("app", permission(auth.ReadWrite, "\x00", "\x00"))
	for number := range 256 {
		kind := shard.Kind(number)
		c := shard.Command{Kind: kind, Key: ownKey, Leases: &shard.LeaseRequest{Closed: 1}, Transaction: &shard.Transaction{}, Then: []shard.BatchOp{{Kind: shard.KindGet, Key: ownKey}}}
		if kind != shard.KindFindLeased {
			c.Leases.Closed = 0
		}
		if kind.IsAboutMerge() {
			c.Merge = &shard.MergeCommand{}
		}
		if kind.IsAboutRestore() {
			c.Restore, c.Revision, c.Value = 1, restoreThreshold, restoreKeys(0, 1, 1).Value
		}
		switch {
		case byKeys[kind]:
		case everybody[kind]:
			if err := h.answerTo(rightsOf("app"), c); err != nil {
				t.Errorf("%s, which every user may send: %v", kind.Name(), err)
			}
		case kind == shard.KindCompact, kind == shard.KindRestore:
			if user, root := h.answerTo(allKeys, c), h.answerTo(rootRights(), c); !errors.Is(user, shard.ErrDenied) || root != nil {
				t.Errorf("%s: a user gets %v, root %v", kind.Name(), user, root)
			}
		case kind.Sender() == shard.SenderClient:
			t.Errorf("%s is a kind of clients, and this test does not know its right", kind.Name())
		case h.answerTo(rootRights(), c) == nil || authorize(allKeys, &c) == nil:
			t.Errorf("kind %d is not for clients, and passes", kind)
		}
	}
}

func TestAppendNeedsTheRightToWriteAllItsStamps(t *testing.T) {
	c := shard.Command{Kind: shard.KindBatch, Then: []shard.BatchOp{shard.NewAppend([]byte("\x02c/"), nil, 0, 1)}}
	for _, x := range []struct {
		permission auth.Permission
		allowed    bool
	}{
		{permission(auth.Write, "c/", "c0"), true},
		{permission(auth.Read, "c/", "c0"), false},
		{permission(auth.Write, "c/", "c/1"), false},
		{permission(auth.Write, string(c.Then[0].Key[1:]), ""), false},
	} {
		if err := authorize(rightsOf("app", x.permission), &c); (err == nil) != x.allowed {
			t.Errorf("with %+v: %v", x.permission, err)
		}
	}
}

func TestOnlyTheReadsOfAUsersBackupAreExemptFromRates(t *testing.T) {
	st := &Stream{caller: &testCaller{}, exempt: true}
	if !st.isExempt(&shard.Command{Kind: shard.KindScan}) || st.isExempt(&shard.Command{Kind: shard.KindPut}) {
		t.Error("a scan is charged, or a put is not")
	}
}

func TestRightsAtBothEdges(t *testing.T) {
	h := newTestStore(t)
	all := func(key, rangeEnd string) auth.Permission { return permission(auth.ReadWrite, key, rangeEnd) }
	for _, p := range keyPaths() {
		if !p.ranged {
			for key, allowed := range map[string]bool{"b\xff": false, "c": true, "c\x00": true, "d\xff": true, "e": false, "e\x00": false} {
				p.check(h, key, "", allowed, all("c", "e"))
			}
			p.check(h, "c\x00", "", false, all("c", ""))
			continue
		}
		p.check(h, "c", "e", true, all("c", "e"))
		p.check(h, "b\xff", "e", false, all("c", "e"))
		p.check(h, "c", "e\x00", false, all("c", "e"))
		p.check(h, "c", "", false, all("c", "e"))
		p.check(h, "", "e", false, all("c", "e"))
		p.check(h, "c", "c\x00", true, all("c", ""))
		p.check(h, "c", "c\x00\x00", false, all("c", ""))
		p.check(h, "c", "", false, all("c", ""))
		p.check(h, "c", "", true, all("c", "\x00"))
		p.check(h, "", "", true, all("\x00", "\x00"))
		p.check(h, "c", "e", true, all("c", "d"), all("d", "e"))
		p.check(h, "c", "e", false, all("c", "d"), all("d\x00", "e"))
	}
}

// The system keyspace has the key that signs tokens. Root's rights are those of everybody while authentication is off.
func TestUsersReadOnlyPublicRecords(t *testing.T) {
	h := newTestStore(t)
	directory, system := router.DirectorySpan(), shard.SystemSpan()
	for _, rights := range []*auth.Rights{rightsOf("app"), rootRights(), auth.Unrestricted} {
		for _, c := range []struct {
			start, end []byte
			allowed    bool
		}{{directory.Start, directory.End, true}, {router.NodeSpan().Start, router.NodeSpan().End, true},
			{system.Start, directory.End, false}, {directory.Start, system.End, false}, {system.Start, system.End, false}} {
			for _, reverse := range []bool{false, true} {
				err := h.answerTo(rights, shard.Command{Kind: shard.KindScan, Start: c.start, End: c.end, Reverse: reverse})
				if c.allowed && err != nil || !c.allowed && !errors.Is(err, shard.ErrDenied) {
					t.Errorf("%q scans [%q, %q), in reverse: %v: %v", rights.User(), c.start, c.end, reverse, err)
				}
			}
		}
		if err := h.answerTo(rights, get("\x01auth")); !errors.Is(err, shard.ErrDenied) {
			t.Errorf("%q gets a record: %v", rights.User(), err)
		}
	}
}

// A right that is granted holds on the open stream.
func TestStreamFollowsItsCallersRights(t *testing.T) {
	h, _, g := newTestShard(t)
	caller := &testCaller{rights: rightsOf("app")}
	st, err := h.store.OpenUserStream(1, 1, caller)
	if err != nil {
		t.Fatal(err)
	}
	defer st.Close()
	for _, c := range []struct {
		rights *auth.Rights
		want   error
	}{{caller.rights, shard.ErrDenied}, {rightsOf("app", permission(auth.Write, "k", "")), nil}} {
		caller.rights = c.rights
		a := st.send(t, target(7), put("\x02k", "v"))
		if proposed := g.apply(t) > 0; !errors.Is(a.response(t).Err, c.want) || proposed != (c.want == nil) {
			t.Errorf("%v, proposed: %v; want %v", a.Err, proposed, c.want)
		}
	}
}

// The older stream has a write that waits for its revision. It is dropped if the stream is superseded.
func TestWhoSupersedesAStream(t *testing.T) {
	keys := permission(auth.Write, "k", "")
	app, other := rightsOf("app", keys), rightsOf("other", keys)
	for _, c := range []struct {
		name         string
		older, newer *auth.Rights // nil: a node
		before       func(*Stream, *testCaller)
		superseded   bool
	}{
		{name: "the same user", older: app, newer: app, superseded: true},
		{name: "another user", older: app, newer: other},
		{name: "a user after an admin", older: auth.Unrestricted, newer: app},
		{name: "an admin after a node", newer: auth.Unrestricted},
		{name: "authentication is switched off", older: app, newer: auth.Unrestricted, superseded: true},
		{name: "authentication is switched on", older: auth.Unrestricted, newer: app, before: func(_ *Stream, c *testCaller) { c.lost = true }, superseded: true},
		{name: "it has ended the older stream", older: auth.Unrestricted, newer: app, before: func(st *Stream, _ *testCaller) { st.Close() }, superseded: true},
	} {
		h, _, g := newTestShard(t)
		h.revisions.held = true
		open := func(number uint64, caller *testCaller) (st *Stream) {
			var err error
			if caller.rights == nil {
				st, err = h.store.OpenStream(1, number, true)
			} else {
				st, err = h.store.OpenUserStream(1, number, caller)
			}
			if err != nil {
				t.Fatalf("%s: %v", c.name, err)
			}
			return st
		}
		caller := &testCaller{rights: c.older}
		older := open(1, caller)
		a := older.send(t, target(7), put("\x02k", "v"))
		if c.before != nil {
			c.before(older, caller)
		}
		newer := open(100, &testCaller{rights: c.newer})
		h.revisions.release(t)
		g.applyAll(t)
		if err := a.response(t).Err; errors.Is(err, shard.ErrDropped) != c.superseded || !c.superseded && err != nil {
			t.Errorf("%s: the older stream's write ends with %v", c.name, err)
		}
		if !c.superseded { // the other one's number does not keep the session from going on
			open(2, caller).Close()
		}
		older.Close()
		newer.Close()
		if n := len(h.store.sessions.streams); n != 0 {
			t.Errorf("%s: %d sessions are kept", c.name, n)
		}
	}
}

// A router cuts a range at the boundaries of shards, which earlier releases made of whole keys.
func TestRefusalQuotesNoBound(t *testing.T) {
	rights := rightsOf("app", permission(auth.ReadWrite, "own", ""))
	for _, path := range keyPaths() {
		if !path.ranged {
			continue
		}
		c := path.command(shard.UserKey([]byte("secret-1")), shard.UserKey([]byte("secret-2")))
		denied, ok := errors.AsType[*shard.DeniedError](authorize(rights, &c))
		if !ok || strings.Contains(denied.Reason, "secret") {
			t.Fatalf("%s: %v", path.name, denied)
		}
		if audited := withBounds(rights, &c, denied); !strings.Contains(audited.Reason, `["secret-1", "secret-2")`) {
			t.Errorf("%s: the audit log gets %v", path.name, audited)
		}
	}
}
