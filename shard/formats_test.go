package shard

import (
	"bytes"
	"fmt"
	"reflect"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard/policyseq"
	"github.com/kiloraft/kiloraft/shard/role"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

// The samples here are those that golden_test.go lacks.

func TestFormatOfCommands(t *testing.T) {
	s := goldentest.NewSamples(t, "v1_commands", *update)
	add := func(name string, c Command) {
		c.Op = OpID{Session: 0x0123456789abcdef, Sequence: 300}
		var got Command
		if err := DecodeCommand(s.Bytes(name, AppendCommand(nil, &c)), &got); err != nil || !sameCommand(&got, &c) {
			t.Errorf("%s: decoded %+v, %v", name, got, err)
		}
	}
	start, end := []byte("\x02a"), []byte("\x02b")
	add("watch with previous values", Command{Kind: KindWatch, Watch: WatchPrevious, Bytes: 1000, Revision: 300, Start: start, End: end})
	add("watch without puts", Command{Kind: KindWatch, Watch: WatchNoPuts, Start: start, End: end})
	add("watch without deletes", Command{Kind: KindWatch, Watch: WatchNoDeletes, Start: start, End: end})
	add("credit for a watch", Command{Kind: KindWatchControl, Bytes: 1000, Revision: 300})
	add("end of a watch", Command{Kind: KindWatchControl, Cancel: true})
	add("grant", Command{Kind: KindGrant, Leases: &LeaseRequest{ID: 300, TTL: time.Minute}})
	add("revoke", Command{Kind: KindRevoke, Leases: &LeaseRequest{ID: MaxLeaseID}})
	add("keep alive", Command{Kind: KindKeepAlive, Leases: &LeaseRequest{IDs: []LeaseID{300, 301}}})
	add("time to live", Command{Kind: KindTimeToLive, Leases: &LeaseRequest{ID: 300}})
	add("keys of a lease", Command{Kind: KindLeaseKeys, Leases: &LeaseRequest{From: LeasedKey{Lease: 300, Key: start}}})
	add("list leases", Command{Kind: KindListLeases, Leases: &LeaseRequest{From: LeasedKey{Lease: 300}}})
	add("dead leases", Command{Kind: KindDeadLeases, Leases: &LeaseRequest{IDs: []LeaseID{300}}})
	add("end orphans", Command{Kind: KindEndOrphans, Leases: &LeaseRequest{IDs: []LeaseID{300}}})
	add("find leased keys", Command{Kind: KindFindLeased, Leases: &LeaseRequest{IDs: []LeaseID{300}, From: LeasedKey{Lease: 301, Key: start}, Start: end, Closed: 302}})
	add("scan, reverse", Command{Kind: KindScan, Start: start, End: end, Reverse: true})
	add("batch with a reverse scan", Command{Kind: KindBatch, Then: []BatchOp{{Kind: KindScan, Key: start, End: end, Reverse: true}}})
	add("prepare of an only part", Command{Kind: KindPrepare, Transaction: &Transaction{Attempt: AttemptID{1, 2, 3}, Age: AttemptID{4, 5, 6}, Anchor: end, Alone: true}})
	predicate := func(name string, p Predicate) {
		add("predicate: "+name, Command{Kind: KindBatch, Compares: []Compare{{Kind: ComparePredicate, Key: start, Predicate: &p}}})
	}
	predicate("value is equal", Predicate{Field: FieldValue, Accepts: Equal, Value: []byte("v")})
	predicate("revision is greater", Predicate{Field: FieldRevision, Accepts: Greater, Number: -1})
	predicate("create revision is less", Predicate{Field: FieldCreateRevision, Accepts: Less, Number: 300})
	predicate("lease is missing", Predicate{Field: FieldLease, Accepts: Missing})
	s.Check()
}

func TestFormatOfSearchOptions(t *testing.T) {
	s := goldentest.NewSamples(t, "v11_lease_search", *update)
	q := &LeaseRequest{IDs: []LeaseID{300}, Closed: 400, KeysPerLease: 17, WithRevisions: true}
	c := Command{Kind: KindFindLeased, Leases: q}
	var got Command
	err := DecodeCommand(s.Bytes("search", AppendCommand(nil, &c)), &got)
	if err != nil || !sameCommand(&got, &c) || got.Check() != nil {
		t.Errorf("decoded %+v, %v", got.Leases, err)
	}
	res := LeaseResult{Keys: []LeasedKey{{Lease: 300, Key: []byte("\x02a"), Revision: 399}}}
	res, err = DecodeLeaseResult(s.Bytes("keys with revisions", AppendLeaseResult(nil, &res)))
	if err != nil || res.Keys[0].Revision != 399 {
		t.Errorf("decoded %+v, %v", res, err)
	}
}

func TestFormatOfSearchForEndingLeases(t *testing.T) {
	s := goldentest.NewSamples(t, "v12_lease_search", *update)
	c := Command{Kind: KindFindLeased, Leases: &LeaseRequest{IDs: []LeaseID{300}, Closed: 400, Ending: true}}
	var got Command
	err := DecodeCommand(s.Bytes("search", AppendCommand(nil, &c)), &got)
	if err != nil || !sameCommand(&got, &c) || got.Check() != nil {
		t.Errorf("decoded %+v, %v", got.Leases, err)
	}
	for revision, name := range []string{"slow spans", "slow spans and revisions"} {
		key := LeasedKey{Lease: 300, Key: []byte("\x02a"), Revision: Revision(revision)}
		res := LeaseResult{Keys: []LeasedKey{key}, SlowSpans: []Span{UserSpan()}}
		res, err = DecodeLeaseResult(s.Bytes(name, AppendLeaseResult(nil, &res)))
		if err != nil || res.Keys[0].Revision != key.Revision || !res.SlowSpans[0].Equal(UserSpan()) {
			t.Errorf("decoded %+v, %v", res, err)
		}
	}
	s.Check()
}

func TestFormatOfLeaseRequestsWithAUser(t *testing.T) {
	s := goldentest.NewSamples(t, "v5_lease_user", *update)
	c := Command{Kind: KindKeepAlive, Leases: &LeaseRequest{IDs: []LeaseID{300}, User: "alice"}}
	var got Command
	if err := DecodeCommand(s.Bytes("keep alive", AppendCommand(nil, &c)), &got); err != nil || !sameCommand(&got, &c) {
		t.Errorf("decoded %+v, %v", got, err)
	}
	grant := Command{Kind: KindGrant, Leases: &LeaseRequest{ID: 300, Ownerless: true}}
	if err := DecodeCommand(s.Bytes("grant without an owner", AppendCommand(nil, &grant)), &got); err != nil || !sameCommand(&got, &grant) {
		t.Errorf("decoded %+v, %v", got, err)
	}
	s.Check()
}

func TestFormatOfLeaseRights(t *testing.T) {
	s := goldentest.NewSamples(t, "v15_lease_rights", *update)
	for _, c := range []Command{
		{Kind: KindAttaching, Leases: &LeaseRequest{Keys: []LeasedKey{{Lease: 300, Key: []byte("\x02a")}}}},
		{Kind: KindMayAttach, Leases: &LeaseRequest{IDs: []LeaseID{300}, User: "alice"}},
		{Kind: KindRevoke, Leases: &LeaseRequest{ID: 300, Ownerless: true}},
		{Kind: KindKeepAlive, Leases: &LeaseRequest{IDs: []LeaseID{300}, Ownerless: true}},
	} {
		var got Command
		err := DecodeCommand(s.Bytes(c.Kind.Name(), AppendCommand(nil, &c)), &got)
		if err != nil || !reflect.DeepEqual(got.Leases.Keys, c.Leases.Keys) ||
			!sameCommand(&got, &c) || got.Check() != nil {
			t.Errorf("%s: decoded %+v, %v", c.Kind.Name(), got.Leases, err)
		}
	}
	s.Check()
}

func TestFormatOfTransactionsByHand(t *testing.T) {
	s := goldentest.NewSamples(t, "v15_newest_scan_and_failed_key", *update)
	c := Command{Kind: KindScan, Start: []byte("\x02a"), End: []byte("\x02b"), AtNewest: true}
	var got Command
	err := DecodeCommand(s.Bytes("scan at the newest revision", AppendCommand(nil, &c)), &got)
	if err != nil || !sameCommand(&got, &c) || got.Check() != nil || got.ClusterVersion() != clusterversion.V15 {
		t.Errorf("decoded %+v, %v", got, err)
	}
	failed := Result{FailedKey: []byte("\x02a"), ReadAt: 300}
	r := newReader(s.Bytes("result with a failed key", appendResult(nil, &failed)))
	res := r.result(resultKnown)
	if res.Interpret(KindBatch); r.Done() != nil || !reflect.DeepEqual(res, failed) {
		t.Errorf("decoded %+v, %v", res, r.Done())
	}
	s.Check()
}

func TestFormatOfUnreachableNodes(t *testing.T) {
	s := goldentest.NewSamples(t, "v12_notice", *update)
	notice := Notice{Nodes: map[NodeID]string{1: "a:7400", 300: "b:7400"}, Unreachable: []NodeID{2, 300}}
	got, err := DecodeNotice(s.Bytes("notice with unreachable nodes", AppendNotice(nil, &notice)))
	if err != nil || !reflect.DeepEqual(got, notice) {
		t.Errorf("decoded %+v, %v", got, err)
	}
	s.Check()
}

func TestFormatOfVouchers(t *testing.T) {
	s := goldentest.NewSamples(t, "v14_voucher", *update)
	want := Request{ID: 1, Target: Target{Shard: 2, EpochVersion: 3, Replica: 4, Term: 5},
		VoucherNode: 6, VoucherEpoch: 2<<32 + 1,
		Command: AppendCommand(nil, &Command{Kind: KindDelete, Key: []byte("\x02a")})}
	for _, name := range []string{"write", "write of a user"} {
		var got Request
		err := DecodeRequests(s.Bytes(name, AppendRequest(BeginRequests(nil), &want)), func(q Request) { got = q })
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: decoded %+v, %v", name, got, err)
		}
		want.PolicySequence = 300
	}
	if Kind(voucherPrefix).Name() != "" {
		t.Error("a kind of command has the number of the prefix")
	}
	s.Check()
}

func TestFormatOfAttachingUsers(t *testing.T) {
	s := goldentest.NewSamples(t, "v16_attaching_user", *update)
	key := []byte("\x02a")
	want := Request{ID: 1, Target: Target{Shard: 2, EpochVersion: 3, Replica: 4, Term: 5}, PolicySequence: 300,
		VoucherNode: 6, VoucherEpoch: 7, User: "alice",
		Command: AppendCommand(nil, &Command{Kind: KindPut, Key: key, Lease: 8})}
	var got Request
	err := DecodeRequests(s.Bytes("put", AppendRequest(BeginRequests(nil), &want)), func(q Request) { got = q })
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("decoded %+v, %v", got, err)
	}
	question := Command{Kind: KindAttaching,
		Leases: &LeaseRequest{Keys: []LeasedKey{{Lease: 8, Key: key}}, User: "alice"}}
	var decoded Command
	err = DecodeCommand(s.Bytes("question", AppendCommand(nil, &question)), &decoded)
	if err != nil || decoded.Leases.User != "alice" || decoded.ClusterVersion() != clusterversion.V16 {
		t.Errorf("decoded %+v, %v", decoded, err)
	}
	if Kind(userPrefix).Name() != "" {
		t.Error("a kind of command has the number of the prefix")
	}
	s.Check()
}

func TestFormatOfPolicySequences(t *testing.T) {
	s := goldentest.NewSamples(t, "v13_policy_sequence", *update)
	want := Request{ID: 1, Target: Target{Shard: 2, EpochVersion: 3, Replica: 4, Term: 5}, PolicySequence: 300,
		Command: AppendCommand(nil, &Command{Kind: KindDelete, Key: []byte("\x02a")})}
	var got Request
	frame := s.Bytes("request of a user", AppendRequest(BeginRequests(nil), &want))
	err := DecodeRequests(frame, func(q Request) { got = q })
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("decoded %+v, %v", got, err)
	}
	refusal := s.Bytes("refusal", AppendError(nil, policyseq.ErrOutdated))
	if sent, err := DecodeError(refusal); sent != policyseq.ErrOutdated {
		t.Errorf("decoded %v, %v", sent, err)
	}
	sender := policyseq.Sender{Heard: policyseq.NewHeard(func() {})}
	sender.Heard.Raise(300)
	if sequence, err := policyseq.DecodeFrame(s.Bytes("frame", sender.TakeFrame())); sequence != 300 || err != nil {
		t.Errorf("decoded %d, %v", sequence, err)
	}
	if Kind(policyPrefix).Name() != "" {
		t.Error("a kind of command has the number of the prefix")
	}
	s.Check()
}

func TestFormatOfAnswers(t *testing.T) {
	s := goldentest.NewSamples(t, "v1_answers", *update)
	check := func(got, want any, err error) {
		t.Helper()
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("decoded %+v, %v, want %+v", got, err, want)
		}
	}
	a, b := []byte("\x02a"), []byte("\x02b")

	notice := Notice{Nodes: map[NodeID]string{1: "a:7400", 300: "b:7400"}, Leaving: true}
	gotNotice, err := DecodeNotice(s.Bytes("notice of a node that leaves", AppendNotice(nil, &notice)))
	check(gotNotice, notice, err)
	s.Bytes("empty notice", AppendNotice(nil, &Notice{}))

	put := Event{EventPosition: EventPosition{300, a}, KeyMeta: KeyMeta{CreateRevision: 200, Version: 7, Lease: 301}, Value: []byte("old")}
	remove := Event{EventPosition: EventPosition{302, a}, Value: []byte{}, Previous: &put}
	events, err := DecodeEvents(nil, s.Bytes("put, and delete with the previous value", AppendEvent(AppendEvent(nil, &put, WatchPrevious), &remove, WatchPrevious)))
	check(events, []Event{put, remove}, err)
	s.Bytes("delete without the previous value", AppendEvent(nil, &remove, 0))
	// Both ends count a subscription's credit in this unit.
	s.Text("credit that these events take", "%d %d %d", put.Size(WatchPrevious), remove.Size(WatchPrevious), remove.Size(0))

	leases := LeaseResult{Leases: []Lease{{ID: 300, TTL: time.Minute, Remaining: time.Second}, {ID: MaxLeaseID, TTL: time.Hour, Ending: true}},
		Keys: []LeasedKey{{Lease: 300, Key: a}}, Spans: []Span{{Start: a, End: b}}, Next: LeasedKey{Lease: 301, Key: b}}
	gotLeases, err := DecodeLeaseResult(s.Bytes("result about leases", AppendLeaseResult(nil, &leases)))
	check(gotLeases, leases, err)

	revisions := Revisions{Newest: 1000, Compacted: 300}.Result(7)
	s.Bytes("result about revisions", appendResult(nil, &revisions))
	s.Bytes("result that only has found", appendResult(nil, &Result{Found: true}))
	s.Bytes("result at the batch's own revision", appendResult(nil, &Result{Results: []Result{{Revision: OwnRevision}}}))

	s.Bytes("error: compacted up to", AppendError(nil, &CompactedError{Threshold: 300}))
	s.Bytes("error: lease exists", AppendError(nil, ErrLeaseExists))
	s.Bytes("error: too many leases", AppendError(nil, ErrTooManyLeases))
	s.Check()
}

// The kinds that the samples of descriptors.golden lack.
func TestFormatOfMembershipChanges(t *testing.T) {
	s := goldentest.NewSamples(t, "v1_membership_changes", *update)
	s.Bytes("a learner is removed", AppendMembershipChange(nil, &MembershipChange{Shard: 42, Epoch: Epoch{3, 500}, Changes: []Change{{Kind: RemoveLearner, Replica: 300}}}))
	s.Bytes("a joint configuration ends", AppendMembershipChange(nil, &MembershipChange{Shard: 42, Epoch: Epoch{3, 500}, Changes: []Change{{Kind: LeaveJoint}}}))
	s.Check()
}

// A leader admits a command by its ClusterVersion. If that were lower than the version which introduced
// something in the command, the command would stop older followers.
func TestAcceptedCommandsHaveTheirClusterVersion(t *testing.T) {
	cputest.Long(t)
	l := goldentest.NewList(t, "commands", *update)
	l.Constants("declared kind", "Kind")
	for _, kind := range []Kind{role.KindAssign, role.KindAssignOracle, role.KindReplay, role.KindWriteIf} {
		l.Add("declared kind %d", kind)
	}
	l.Constants("declared kind of compare", "CompareKind")

	accepted := probeKinds(l)
	for _, kind := range []Kind{KindBatch, KindEvaluate, KindPrepare, KindDecide} {
		accepted = append(accepted, probeBatch(l, kind)...)
	}
	watch := AppendCommand(nil, &Command{Kind: KindWatch, Start: []byte("\x02a"), End: []byte("\x02b")})
	accepted = append(accepted, l.Flags("flag of a watch", watch, commandHeadBytes, func(b []byte) error {
		var c Command
		if err := DecodeCommand(b, &c); err != nil {
			return err
		}
		return c.Check()
	})...)

	versions := l.Check()
	for n := range kinds {
		since, declared := versions[fmt.Sprintf("declared kind %d", n)]
		c := Command{Kind: Kind(n)}
		if declared != (c.Kind.Name() != "") || c.ClusterVersion() != max(since, clusterversion.Oldest) {
			t.Errorf("kind %d is declared since cluster version %d (0: not at all); the tables have %q and %d",
				n, since, c.Kind.Name(), c.ClusterVersion())
		}
	}
	for _, a := range accepted {
		var c Command
		if err := DecodeCommand(a.Input, &c); err != nil {
			t.Fatal(err)
		}
		if want, listed := versions[a.Line]; listed && c.ClusterVersion() != max(want, clusterversion.Oldest) {
			t.Errorf("%q is of cluster version %d, and Command.ClusterVersion returns %d for %x", a.Line, want, c.ClusterVersion(), a.Input)
		}
	}
}

// commandHeadBytes is the size of the fields that all commands have, if they are zero.
const commandHeadBytes = 12

func acceptsCommand(b []byte) error { return DecodeCommand(b, new(Command)) }

// probeKinds lists the kinds of commands, each with its flags.
func probeKinds(l *goldentest.List) []goldentest.Accepted {
	values := l.Values("kind", AppendCommand(nil, &Command{Kind: KindComputeDigest}), 0, acceptsCommand)
	accepted := values
	for _, k := range values {
		if Kind(k.Input[0]).IsWrite() {
			l.Add("%s enters the log", k.Line)
		}
		accepted = append(accepted, l.Flags(k.Line+" with flag", k.Input, 1, acceptsCommand)...)
		accepted = append(accepted, l.Extension(k.Line, k.Input, acceptsCommand)...)
	}
	return accepted
}

// probeBatch lists what a batch may contain in a command of the given kind.
func probeBatch(l *goldentest.List, kind Kind) (accepted []goldentest.Accepted) {
	key := []byte("\x02key")
	// encode returns a command with one element, and the offsets of the bytes before and after that element's key.
	encode := func(c Command) (b []byte, before, after int) {
		c.Kind, c.Transaction = kind, &Transaction{}
		b = AppendCommand(nil, &c)
		at := bytes.Index(b, key)
		return b, at - 2, at + len(key)
	}
	name := func(what string) string { return fmt.Sprintf("kind %d with %s", kind, what) }

	b, before, after := encode(Command{Compares: []Compare{{Kind: ComparePredicate, Key: key, Predicate: &Predicate{}}}})
	accepted = append(accepted, l.Values(name("compare"), b, before, acceptsCommand)...)
	accepted = append(accepted, l.Values(name("predicate on field"), b, after, acceptsCommand)...)
	accepted = append(accepted, l.Flags(name("predicate that accepts"), b, after+1, acceptsCommand)...)

	scan := []BatchOp{{Kind: KindScan, Key: key}}
	b, before, after = encode(Command{Then: scan})
	accepted = append(accepted, l.Values(name("operation"), b, before, acceptsCommand)...)
	accepted = append(accepted, l.Flags(name("scan with flag"), b, after+1, acceptsCommand)...)
	b, before, after = encode(Command{Else: scan})
	accepted = append(accepted, l.Values(name("operation"), b, before, acceptsCommand)...)
	return append(accepted, l.Flags(name("scan with flag"), b, after+1, acceptsCommand)...)
}

func TestAcceptedFrames(t *testing.T) {
	l := goldentest.NewList(t, "frames", *update)
	l.Constants("declared kind of frame", "frameRequests")
	l.Constants("declared error code", "errorCode")
	frame := func(name string, sample []byte, decode func([]byte) error) {
		l.Values(name+" of kind", sample, 0, decode)
		l.Extension(name, sample, decode)
	}
	responses := func(b []byte) error {
		_, err := DecodeResponses(b, func(Response) {})
		return err
	}
	frame("server handshake", AppendServerHandshake(nil, ServerHandshake{}), goldentest.ErrorOf(DecodeServerHandshake))
	frame("client handshake", AppendClientHandshake(nil, ClientHandshake{}), goldentest.ErrorOf(DecodeClientHandshake))
	frame("requests", BeginRequests(nil), func(b []byte) error { return DecodeRequests(b, func(Request) {}) })
	frame("responses", BeginResponses(nil, 0), responses)
	frame("notice", AppendNotice(nil, &Notice{}), goldentest.ErrorOf(DecodeNotice))
	l.Flags("notice with flag", AppendNotice(nil, &Notice{}), 1, goldentest.ErrorOf(DecodeNotice))

	for _, code := range l.Values("error code", AppendError(nil, nil), 0, goldentest.ErrorOf(DecodeError)) {
		l.Extension(code.Line, code.Input, goldentest.ErrorOf(DecodeError))
	}
	// An empty result is its flags and its revision.
	result := AppendResponse(BeginResponses(nil, 0), &Response{})
	l.Flags("result with flag", result, len(result)-2, responses)
	result = AppendResponse(BeginResponses(nil, 0), &Response{Result: Result{Results: []Result{{}}}})
	l.Flags("result in a list with flag", result, len(result)-2, responses)

	event := AppendEvent(nil, &Event{EventPosition: EventPosition{1, []byte("\x02a")}}, 0)
	l.Flags("event with flag", event, len(event)-1, func(b []byte) error {
		_, err := DecodeEvents(nil, b)
		return err
	})
	l.Extension("result about leases", AppendLeaseResult(nil, &LeaseResult{}), goldentest.ErrorOf(DecodeLeaseResult))
	l.Check()
}

func TestAcceptedDescriptors(t *testing.T) {
	l := goldentest.NewList(t, "descriptors", *update)
	d := sampleDescriptor()
	b, decode := AppendDescriptor(nil, &d), goldentest.ErrorOf(DecodeDescriptor)
	l.Values("descriptor of format", b, 0, decode)
	l.Values("replica with role", b, len(b)-1, decode)
	l.Extension("descriptor", b, decode)

	d.Mergeable, d.Merge = true, Merge{Phase: MergeOpen}
	b, decode = AppendReplicatedDescriptor(nil, &d), goldentest.ErrorOf(DecodeReplicatedDescriptor)
	l.Values("replicated descriptor of format", b, 0, decode)
	l.Flags("replicated descriptor with flag", b, 1, decode)
	l.Values("replicated descriptor in phase", b, 2, decode)

	// A change ends with its kind, replica and node.
	b, decode = AppendMembershipChange(nil, &MembershipChange{Changes: []Change{{Kind: LeaveJoint}}}), goldentest.ErrorOf(DecodeMembershipChange)
	l.Values("membership change of format", b, 0, decode)
	l.Values("membership change of kind", b, len(b)-3, decode)
	l.Extension("membership change", b, decode)

	b, decode = AppendPart(nil, &Part{Prepare: Command{Kind: KindPrepare, Transaction: &Transaction{}}}), goldentest.ErrorOf(DecodePart)
	l.Flags("part with flag", b, 0, decode)
	l.Extension("decision", AppendDecision(nil, &Decision{}), goldentest.ErrorOf(DecodeDecision))
	l.Check()
}

// Decoders and state machines enforce these limits, so all binaries of a cluster must agree on them. A
// version that raises one keeps the old limit for what is older, and adds a line here.
func TestLimitsOfFormats(t *testing.T) {
	l := goldentest.NewList(t, "limits", *update)
	l.Add("%d bytes of a key", KeyBytesMax)
	l.Add("%d bytes of a shard's start key", StartKeyBytesMax)
	l.Add("%d bytes of a value", ValueBytesMax)
	l.Add("%d bytes of a command", RequestBytesMax)
	l.Add("%d bytes of a frame", FrameBytesMax)
	l.Add("%d bytes of a page", PageBytesMax)
	l.Add("%d rows of a page", PageRowsMax)
	l.Add("%d compares and operations of a batch", BatchOpsMax)
	l.Add("%d operations in each list of a batch", batchListMaxBeforeV15)
	l.Add("%d compares of a batch", batchComparesMaxBeforeV15)
	l.Add("%d operations in each list of a batch", BatchListMax)
	l.Add("%d compares of a batch", batchComparesMax)
	l.Add("%d shards of a transaction", TransactionShardsMax)
	l.Add("%d bytes of the keys of a decision", DecisionBytesMax)
	l.Add("%d keys of a deleted range", DeleteRangeMax)
	l.Add("%d versions of a deleted range", DeleteRangeVersionsMax)
	l.Add("%d revisions of an allocation", AllocateMax)
	l.Add("%d replicas of a shard", maxReplicas)
	l.Add("%d descriptors of an error", descriptorsPerErrorMax)
	l.Add("%d leases of a command", LeaseIDsMax)
	l.Add("%d ns of a time to live", LeaseTTLMax)
	l.Add("%d bytes of credit of a watch", WatchCreditMax)
	l.Add("revision %d", MaxRevision)
	l.Add("lease %d", MaxLeaseID)
	l.Check()
}

func TestFormatOfPolls(t *testing.T) {
	s := goldentest.NewSamples(t, "v13_polls", *update)
	key := []byte("\x01key")
	for _, c := range []Command{
		{Kind: KindGet, Key: key}, {Kind: KindGetChanged, Key: key}, {Kind: KindScan, Start: key, End: []byte{2}},
		{Kind: KindAllocate},
	} {
		c.Poll = true
		var got Command
		if err := DecodeCommand(s.Bytes(c.Kind.Name(), AppendCommand(nil, &c)), &got); err != nil || !got.Poll {
			t.Errorf("decoded %+v, %v", got, err)
		}
	}
	s.Check()
}

func TestFormatOfReadsAtAChosenRevision(t *testing.T) {
	s := goldentest.NewSamples(t, "v8_chosen_revision", *update)
	key := []byte("\x02key")
	s.Bytes("a get at the newest revision", AppendCommand(nil, &Command{Kind: KindGet, Key: key, AtNewest: true}))
	s.Bytes("a stale get", AppendCommand(nil, &Command{Kind: KindGet, Key: key, AnyReplica: true, Stale: true}))
	s.Bytes("a stale scan", AppendCommand(nil, &Command{Kind: KindScan, Start: key, End: []byte{3}, AnyReplica: true, Stale: true}))
	s.Check()
}

func TestFormatOfTraceParents(t *testing.T) {
	s := goldentest.NewSamples(t, "v16_trace_parent", *update)
	want := Request{ID: 1, Target: Target{Shard: 2, EpochVersion: 3, Replica: 4, Term: 5},
		TraceParent: "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01",
		Command:     AppendCommand(nil, &Command{Kind: KindGet, Key: []byte("\x02a")})}
	var got Request
	err := DecodeRequests(s.Bytes("get", AppendRequest(BeginRequests(nil), &want)), func(q Request) { got = q })
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("decoded %+v, %v", got, err)
	}
	if Kind(tracePrefix).Name() != "" {
		t.Error("a kind of command has the number of the prefix")
	}
	s.Check()
}

func TestFormatOfDeletesThatSkipWrittenKeys(t *testing.T) {
	s := goldentest.NewSamples(t, "v16_skips_written", *update)
	put := BatchOp{Kind: KindPut, Key: []byte("\x02b")}
	for _, kind := range []Kind{KindDeleteRange, KindDeleteAll} {
		rest := BatchOp{Kind: kind, Key: []byte("\x02a"), End: []byte("\x02c"), SkipsWritten: true}
		c := Command{Kind: KindBatch, Then: []BatchOp{put, rest}}
		var got Command
		err := DecodeCommand(s.Bytes(kind.Name(), AppendCommand(nil, &c)), &got)
		if err != nil || !sameCommand(&got, &c) || got.ClusterVersion() != clusterversion.V16 || got.Check() != nil {
			t.Errorf("decoded %+v of version %d: %v, %v", got, got.ClusterVersion(), err, got.Check())
		}
		skippingPut := BatchOp{Kind: KindPut, Key: put.Key, SkipsWritten: true}
		for _, c.Then = range [][]BatchOp{{rest, put}, {put, put, rest}, {skippingPut}} {
			if err := c.Check(); RefusedInput(err) != InputBatch {
				t.Errorf("%+v: %v", c.Then, err)
			}
		}
	}
	s.Check()
}

func TestFormatOfAppends(t *testing.T) {
	s := goldentest.NewSamples(t, "v16_appends", *update)
	o := NewAppend([]byte("\x02o/"), []byte("/x"), 0, 650)
	o.Value, o.Lease = []byte("v"), 7
	keys := []LeasedKey{{Lease: 7, Key: o.Key, End: o.End}, {Lease: MaxLeaseID, Key: []byte("\x02k")}}
	for _, c := range []Command{{Kind: KindBatch, Then: []BatchOp{o}}, {Kind: KindAttaching, Leases: &LeaseRequest{Keys: keys}}} {
		var got Command
		encoded := s.Bytes(c.Kind.Name(), AppendCommand(nil, &c))
		err := DecodeCommand(encoded, &got)
		if err != nil || !bytes.Equal(AppendCommand(nil, &got), encoded) || got.ClusterVersion() != clusterversion.V16 ||
			got.Check() != nil {
			t.Errorf("decoded %+v of version %d: %v, %v", got, got.ClusterVersion(), err, got.Check())
		}
	}
	key, _ := o.StampedKey(700)
	s.Bytes("key", key)
	s.Check()
}
