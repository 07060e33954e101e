package console

// These tests show the pages states that a cluster takes long to reach, or leaves too soon. The browser's calls of some methods get
// prepared answers, which are built from the real messages.

import (
	"encoding/json"
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/api/describe/upgrade"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/shard"
)

// hostileText is a text that inspect finds if it has become an element, or has lost an escape.
const hostileText = "<img id=injected src=x>\u202e'"

func (s *suite) preparedAnswers(t *testing.T) {
	if testing.Short() {
		t.Skip("-short: it takes a tab for each state")
	}
	for name, test := range map[string]func(*tab){
		"Upgrade":           upgradeIsShown,
		"RestoreAndBackup":  restoreAndBackupAreShown,
		"Standby":           standbyIsShown,
		"Findings":          findingsAreShown,
		"GapsInHistory":     gapsInHistoryAreShown,
		"ManyShards":        manyShardsArePaged,
		"FilteredShards":    filteredShardsArePolledLikeAll,
		"KeysLikeCommands":  keysPassForNoCommands,
		"PlainShard":        plainShardIsToldPlainly,
		"SmallPrefixes":     smallPrefixesAreExact,
		"ShardInTrouble":    shardInTroubleIsShown,
		"RepeatedTexts":     repeatedTextsAreToldOnce,
		"RunningOperations": runningOperationsAreShown,
		"Limits":            limitsAreShown,
	} {
		t.Run(name, func(t *testing.T) { test(s.openPrepared(t)) })
	}
}

// openPrepared opens a tab for prepared answers. Its variable requests has the last request of each method. An answer may be a function
// of the request.
func (s *suite) openPrepared(t *testing.T) *tab {
	b := s.openTab(t, desktop)
	b.open(s.console() + "#/none")
	evaluate[bool](b, `{
		const fetchFromNode = fetch;
		[window.answers, window.requests] = [{}, {}];
		window.fetch = async (url, options) => {
			if (!options.body) return fetchFromNode(url, options);
			const method = url.replace('api/', '');
			requests[method] = JSON.parse(options.body.split('\n')[0]);
			const answer = typeof answers[method] === 'function' ? answers[method](requests[method]) : answers[method];
			return answer ? Response.json(answer) : fetchFromNode(url, options);
		};
		true;
	}`)
	b.prepare("Doctor", message{"findings": []message{}})
	return b
}

// prepare sets the answer to a method.
func (b *tab) prepare(method string, answer any) {
	b.t.Helper()
	if m, ok := answer.(proto.Message); ok {
		text, err := protojson.MarshalOptions{UseProtoNames: true}.Marshal(m)
		if err != nil {
			b.t.Fatal(err)
		}
		answer = json.RawMessage(text)
	}
	evaluate[bool](b, `Boolean(answers[%s] = %s)`, method, answer)
}

// inspectBoth inspects a page on a desktop and on a phone.
func (b *tab) inspectBoth(name string) {
	b.t.Helper()
	for _, l := range []look{darkPhone, desktop} {
		b.setLook(l)
		b.awaitFrames()
		b.inspect(name)
	}
}

func (b *tab) expectNoText(text string) {
	b.t.Helper()
	if strings.Contains(b.text(), text) {
		b.t.Errorf("the page says %q:\n%.2000s", text, b.text())
	}
}

// healthyStatus has a node for each of the versions. Nil is one that does not answer.
func healthyStatus(versions ...*pb.ClusterVersions) *pb.StatusResponse {
	s := &pb.StatusResponse{Healthy: true, Nodes: uint64(len(versions)), NodesLive: uint64(len(versions)), Shards: 9, Backup: &pb.BackupStatus{}}
	for i, v := range versions {
		s.NodeInfos = append(s.NodeInfos, &pb.NodeInfo{Id: uint64(i + 1), Address: fmt.Sprintf("n%d:7400", i+1), Live: v != nil, ClusterVersions: v})
	}
	return s
}

func upgradeIsShown(b *tab) {
	type versions = []*pb.ClusterVersions
	old, upgraded := &pb.ClusterVersions{Newest: 6, Minimum: 6, Active: 6}, &pb.ClusterVersions{Newest: 7, Minimum: 6, Active: 6}
	raised := &pb.ClusterVersions{Newest: 7, Minimum: 7, Active: 6}
	for _, c := range []struct {
		nodes versions
		shows []string
	}{
		{versions{old, old, nil}, nil},
		{versions{upgraded, old, old}, []string{"from cluster version 6 to 7", "runs on 1 of 3 nodes", "kiloraft upgrade status"}},
		{versions{upgraded, upgraded, nil}, []string{"runs on 2 of 3 nodes", "kiloraft upgrade status"}},
		{versions{upgraded, upgraded, upgraded}, []string{"runs on 3 of 3 nodes", "kiloraft upgrade finalize"}},
		{versions{raised, raised, upgraded}, []string{"can no longer be rolled back", "Done on 2 of 3 nodes"}},
	} {
		status := healthyStatus(c.nodes...)
		b.prepare("Status", status)
		b.visit("overview")
		if b.awaitText(c.shows...); c.shows == nil {
			b.expectNoText("upgrade")
		}
		phase := evaluate[string](b, `import('./activities.js').then((m) => m.upgradeOf(answers.Status.node_infos).phase)`)
		if want := upgrade.Of(status.NodeInfos).Phase; phase != string(want) {
			b.t.Errorf("%v: the phase is %s, want %s", c.nodes, phase, want)
		}
	}
	b.inspectBoth("upgrade")
}

func restoreAndBackupAreShown(b *tab) {
	status := healthyStatus(&pb.ClusterVersions{})
	status.Healthy, status.Backup = false, &pb.BackupStatus{
		AgeSeconds:     130,
		Backup:         &pb.Backup{Location: hostileText, RestorableUnixNanos: 1, RestorableRevision: 1<<53 + 1, Copy: &pb.FullCopy{BytesDone: 1 << 20}},
		Restore:        &pb.Restore{Description: hostileText, Progress: &pb.RestoreProgress{BytesDone: 1 << 30, BytesTotal: 4 << 30}},
		PrefixRestores: []*pb.PrefixRestore{{Target: []byte(hostileText), KeysDone: 1204}},
	}
	b.prepare("Status", status)
	b.visit("overview")
	b.awaitText("Restoring", "2m 10s old", "9,007,199,254,740,993", "1.0 GiB of about 4.0 GiB", "1,204 keys so far", "1.0 MiB so far")
	b.inspectBoth("restore")

	status.Backup = nil // is not the same as no backup
	b.prepare("Status", status)
	b.visit("overview")
	b.awaitText("the meta shard is unavailable")
}

func standbyIsShown(b *tab) {
	status := healthyStatus(&pb.ClusterVersions{})
	status.Standby = &pb.StandbyStatus{State: "following", Source: hostileText, Position: 1204, LagSeconds: new(42.0)}
	b.prepare("Status", status)
	b.visit("overview")
	b.awaitText("This cluster is a standby", "following", "1,204", "42s")
	b.inspectBoth("standby")
}

func findingsAreShown(b *tab) {
	status := healthyStatus(&pb.ClusterVersions{})
	b.prepare("Status", status)
	b.prepare("Doctor", message{"problems": 1, "omitted": 7, "age_seconds": 3600, "findings": []message{
		{"severity": "warning", "about": "shard 7", "what": "keys <b>are</b> blocked at `kiloraft status`", "since_seconds": 130, "todo": "run `kiloraft ops cancel 4`"},
		{"severity": "note", "about": "node 1", "what": "it has restarted", "since_seconds": 5, "event": true},
	}})
	b.visit("overview")
	b.awaitText("Needs attention", "Keys <b>are</b> blocked at `kiloraft status`.", "for 2m 10s", "7 more findings")
	b.await(`Math.round((Date.now() - Date.parse(document.querySelector('.examination time')?.dateTime)) / 600e3) === 6`)
	b.await(`document.querySelector('main a[href="#/shards/7"]') && document.querySelector('[aria-label="Copy: kiloraft ops cancel 4"]')`)
	b.click("1 note")
	b.awaitText("5s ago")
	b.inspectBoth("findings")

	// The doctor has not seen yet what the status knows.
	status.Healthy, status.Leaderless, status.Problems = false, 2, []string{"2 shards have no leader"}
	b.prepare("Status", status)
	b.prepare("Doctor", message{"findings": []message{}})
	b.visit("overview")
	b.awaitText("Outage", "2 shards have no leader.")
	b.expectNoText("No problems found")
}

func gapsInHistoryAreShown(b *tab) {
	none := float32(math.NaN())
	b.prepare("History", &pb.HistoryResponse{
		Timeline: &pb.Timeline{StartUnix: 1e9, StepSeconds: 10, Steps: 4, MissingNodes: []uint32{0, 2, 1, 1}, Nodes: []*pb.HistoryNode{
			{Id: 1, Series: &pb.Series{ReadsPerSecond: []float32{1, none, 2, 77}}}, {Id: 2, Gap: "not answering"}}},
		Cluster: &pb.Series{ReadsPerSecond: []float32{500, none, 900, 41_203}},
	})
	b.visit("overview")
	b.awaitText("Reads ≥ 41.2k", "Totals are incomplete here (node 2: unreachable)")
	b.inspectBoth("gaps")
	evaluate[bool](b, `!document.querySelector('.plot').focus()`)
	run(b, chromedp.KeyEvent(kb.ArrowLeft))
	b.awaitText("Reads ≥ 900")
	run(b, chromedp.KeyEvent(kb.ArrowLeft))
	b.awaitText("Reads –")

	b.visit("overview?node=1&period=5m")
	b.awaitText("Reads 77")
	b.await(`requests.History.by_node && requests.History.seconds === 300`)
}

// userShard returns a shard with voters on the nodes 1 to 3, of which the first leads.
func userShard(id uint64, start, end string) *pb.ShardInfo {
	d := &pb.Descriptor{Id: id, Start: shard.UserKey([]byte(start)), End: shard.UserKey([]byte(end))}
	for n := range uint64(3) {
		d.Replicas = append(d.Replicas, &pb.Replica{Id: n + 1, Node: n + 1, Role: uint32(shard.Voter)})
	}
	return &pb.ShardInfo{Descriptor_: d, LeaderNode: 1, Term: 2, Replicas: []*pb.ReplicaInfo{{Replica: 1, Node: 1, Leading: true, Term: 2, Commit: 5000}}}
}

func manyShardsArePaged(b *tab) {
	page := &pb.ListShardsResponse{Total: proto.Uint64(10_000)}
	for id := range uint64(50) {
		page.Shards = append(page.Shards, userShard(id+2, fmt.Sprint("k", id), fmt.Sprint("k", id+1)))
	}
	b.prepare("ListShards", page)
	b.visit("shards?order=nonsense&offset=-1&node=x")
	b.awaitText("1 to 50 of 10,000 shards")
	b.click("Next")
	b.awaitText("51 to 100 of 10,000 shards")
	b.await(`requests.ListShards.offset === 50 && requests.ListShards.limit === 50 && location.hash === '#/shards?offset=50'`)
	b.click("Writes")
	b.await(`requests.ListShards.offset === 0 && requests.ListShards.order === 'writes'`)
	b.setLook(phone)
	b.awaitText("Writes/s")

	b.visit("shards?offset=20000") // shards have been merged since
	b.awaitText("9,951 to 10,000")
	b.visit("shards?q=7")
	b.awaitText("Matching ID")
	b.visit(`shards?q=a\b`)
	b.awaitText(`A backslash is written \\`)
}

// filteredShardsArePolledLikeAll notes the page's timers. A list costs the nodes the same, however few shards it selects.
func filteredShardsArePolledLikeAll(b *tab) {
	evaluate[bool](b, `{
		const set = setTimeout;
		window.delays = [];
		window.setTimeout = (f, delay, ...rest) => (delays.push(delay), set(f, delay, ...rest));
		answers.ListShards = (request) => ({ total: request.under_replicated ? '0' : '10000' });
		true;
	}`)
	b.visit("shards?show=under-replicated")
	b.await(`delays.includes(14000)`)
}

// keysPassForNoCommands has a key in every kind of message that may quote one.
func keysPassForNoCommands(b *tab) {
	const key = "a`kiloraft node decommission 1`b"
	text := `split at "` + key + `"`
	status := healthyStatus(&pb.ClusterVersions{})
	b.prepare("ListShards", &pb.ListShardsResponse{Shards: []*pb.ShardInfo{userShard(7, "a", "b")}})
	b.prepare("ExplainPlacement", &pb.ExplainPlacementResponse{Lines: []string{"shard 7: " + text}})
	b.prepare("ListOperations", &pb.ListOperationsResponse{Operations: []*pb.Operation{
		{Id: 1, Kind: "move", Shard: 7, SourceNode: 1, TargetNode: 2, State: "failed", Reason: text},
		{Id: 2, Kind: "move", Shard: 8, SourceNode: 1, TargetNode: 2, State: "running", Progress: text}}})
	expect := func(route string, times int) {
		b.t.Helper()
		b.visit(route)
		b.await(`document.body.innerText.split('decommission 1').length - 1 === %s`, times)
		if got := strings.Count(b.text(), key); got != times {
			b.t.Errorf("%s shows the key %d times, want %d:\n%s", route, got, times, b.text())
		}
	}
	expect("shards/7", 1)
	expect("operations", 3)

	status.Healthy, status.Problems = false, []string{text}
	b.prepare("Status", status)
	expect("overview", 1)
	b.prepare("Doctor", message{"problems": 1, "findings": []message{{"severity": "warning", "about": "shard 7", "what": text, "doing": text}}})
	expect("overview", 2)
}

// plainShardIsToldPlainly has a blank border, too few requests for a sample, and commands in placement's text.
func plainShardIsToldPlainly(b *tab) {
	sh := userShard(7, " ", "@")
	sh.Replicas[0].WritesPerSecond = 3
	b.prepare("ListShards", &pb.ListShardsResponse{Shards: []*pb.ShardInfo{sh}})
	b.prepare("ExplainPlacement", &pb.ExplainPlacementResponse{
		Lines: []string{"the border at \"@\" is kept; `kiloraft shard merge` removes it"}})
	for route, text := range map[string]string{"shards": `\x20`, "shards/7": "at least 5 requests per second",
		"operations": "kept; kiloraft shard merge removes it"} {
		b.visit(route)
		b.awaitText(text)
		b.expectNoText("`")
	}
}

// repeatedTextsAreToldOnce has two shards that wait for the same thing, and a problem that ends with a command.
func repeatedTextsAreToldOnce(b *tab) {
	b.prepare("ExplainPlacement", &pb.ExplainPlacementResponse{
		Lines: []string{"shard 7: waiting for node 3", "shard 8: splitting", "shard 9: waiting for node 3"}})
	b.visit("operations")
	b.awaitText("Shard 7, 9: Waiting for node 3.")
	b.prepare("Doctor", message{})
	b.prepare("Status", message{"nodes": 3, "nodes_live": 3, "shards": 2,
		"problems": []string{"2 shards have fewer than 3 caught-up voters; run `kiloraft doctor` to see why"}})
	b.visit("overview")
	b.awaitText("run kiloraft doctor to see why")
}

// smallPrefixesAreExact lets the node count all but the estimate of all keys.
func smallPrefixesAreExact(b *tab) {
	b.prepare("Usage", &pb.UsageResponse{Usage: &pb.PrefixUsage{Keys: 2_000_001, Bytes: 1 << 30, Children: []*pb.PrefixUsage{
		{Prefix: []byte("users/"), Keys: 2_000_000, Bytes: 1 << 30}, {Prefix: []byte("leases/"), Keys: 1, Bytes: 500}}}})
	evaluate[bool](b, `(all => Boolean(answers.Usage = (request) => !request.prefix && all))(answers.Usage)`)
	b.visit("keys")
	b.await(`['leases/100 keys', 'users/~2M keys'].every((text) => document.querySelector('.keys-tree').textContent.includes(text))`)
	b.expectTexts("[aria-label='The largest prefixes'] td:nth-child(2)", "~2,000,000", "100")
}

func shardInTroubleIsShown(b *tab) {
	sh := userShard(7, hostileText, strings.Repeat("z", 4000))
	sh.UnderReplicated = true
	leader := sh.Replicas[0]
	leader.WritesPerSecond, leader.HotKeys = 1000, []*pb.HotKey{{Key: shard.UserKey([]byte(hostileText)), PerSecond: 640}}
	leader.SplitReason, leader.SplitKey = "load", shard.UserKey([]byte("-a b"))
	leader.Progress = []*pb.MemberProgress{{Replica: 2, Active: true, Match: 1000}, {Replica: 3}}
	sh.Replicas = append(sh.Replicas, &pb.ReplicaInfo{Replica: 2, Node: 2})
	b.prepare("ListShards", &pb.ListShardsResponse{Shards: []*pb.ShardInfo{sh}})
	b.prepare("ExplainPlacement", &pb.ExplainPlacementResponse{Lines: []string{"replica 1 on node 1: voter, leads", "waits for node 3"}})
	b.visit("shards/7")
	b.awaitText("under-replicated", "4,000 entries behind", "unreachable", "64 %", "Waits for node 3.", `kiloraft shard split 7 --at '\x2da b'`)
	b.inspectBoth("shard-in-trouble")

	b.prepare("ListShards", &pb.ListShardsResponse{})
	b.visit("shards/7")
	b.awaitText("Shard 7 was not found on any reachable node")
	b.visit("shards/seven")
	b.awaitText("A shard ID must be a number")
}

func runningOperationsAreShown(b *tab) {
	operations := []*pb.Operation{
		{Id: 1, Kind: "merge", Shard: 9, LeftShard: 8, Border: []byte(hostileText), State: "failed", Reason: "it is too large", BeganUnix: 1e9, EndedUnix: 1e9 + 130},
		{Id: 2, Kind: "decommission", Node: 4, State: "running", Progress: "moves replicas", ReplicasLeft: 12, BeganUnix: 1e9},
	}
	for id := range uint64(60) {
		operations = append(operations, &pb.Operation{Id: id + 3, Kind: "move", Shard: id + 10, SourceNode: 1, TargetNode: 5, State: "running",
			Progress: "sends a snapshot", BytesDone: 1 << 20, BytesTotal: 4 << 20, BeganUnix: 1e9})
	}
	b.prepare("ListOperations", &pb.ListOperationsResponse{Operations: operations})
	b.visit("operations")
	b.awaitText("Decommission node 4", "12 replicas left", "kiloraft ops cancel 2", "shard 10 from node 1 to node 5", "1.0 MiB of about 4.0 MiB",
		"11 more are not shown", "It is too large.", "2m 10s")
	b.inspectBoth("operations-running")
}

func limitsAreShown(b *tab) {
	limits := []*pb.LimitInfo{
		{Limit: &pb.Limit{Prefix: []byte("calm/"), Keys: 1000}, Quota: &pb.QuotaUse{}},
		{Limit: &pb.Limit{Prefix: []byte("near/"), Keys: 1000, Bytes: 1 << 30}, Quota: &pb.QuotaUse{Keys: 800, Bytes: 1 << 20, Exact: true}},
		{Limit: &pb.Limit{Prefix: []byte("silent/"), Bytes: 1 << 30}},
		{Limit: &pb.Limit{Prefix: []byte(hostileText), Bytes: 1024}, Quota: &pb.QuotaUse{Bytes: 1100, Exact: true, Full: true}},
		{Limit: &pb.Limit{User: "bob's", Rate: 50}, Rate: &pb.RateUse{BusiestNodePerSecond: 50, RefusedPerSecond: 450}},
	}
	b.prepare("ListLimits", &pb.ListLimitsResponse{Limits: limits})
	b.visit("limits")
	b.awaitText("800 of 1,000 keys", "unknown of 1.0 GiB", "450/s rejected", "kiloraft limit set near/ --keys 2000\n", `--for-user 'bob'\''s' --rate 100`)
	b.await(`[...document.querySelectorAll('main .badge')].map((badge) => badge.textContent).join() === 'full,throttled,near,unknown,ok'`)
	b.inspectBoth("limits-reached")
	b.visit("limits?q=near")
	b.expectNoText("calm/")

	b.prepare("Status", healthyStatus(&pb.ClusterVersions{}))
	evaluate[bool](b, `Boolean(answers.Status.limits = answers.ListLimits.limits.slice(1, 2))`)
	b.visit("overview")
	b.awaitText("Limits at or near capacity", "800 of 1,000 keys")
}
