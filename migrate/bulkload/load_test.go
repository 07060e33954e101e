package bulkload

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

var errKilled = errors.New("killed")

// TestKilledAtEveryStep kills a process before and after each admin call of each phase, and among the keys. The next one resumes.
// None has a user, although the load switches authentication on.
func TestKilledAtEveryStep(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	cluster := clustertest.Start(t, clustertest.Config{})
	observer := targetOf(cluster, nil)
	var mu sync.Mutex
	killedAt := map[string]bool{}
	for {
		ctx, kill := context.WithCancelCause(t.Context())
		var phase atomic.Int64
		reach := func(point string) error {
			mu.Lock()
			defer mu.Unlock()
			if point = fmt.Sprint(Phase(phase.Load()), ": ", point); ctx.Err() == nil && !killedAt[point] {
				killedAt[point] = true
				kill(errKilled)
			}
			return context.Cause(ctx)
		}
		target := targetOf(cluster, func(method string, invoke func() error) error {
			if err := reach("before " + method); err != nil {
				return err
			}
			return errors.Join(invoke(), reach("after "+method))
		})
		before := must(ReadRecord(t.Context(), observer))
		source := sample(func(i int) error {
			if before.KeysWritten || bytes.Compare(sampleKey(i), before.NextKey) < 0 {
				t.Errorf("key %d is read again after the record %+v", i, before)
			}
			if i%170 == 169 {
				return reach(fmt.Sprint("key ", i))
			}
			return nil
		})
		if before != nil {
			source.FirstRevision += 1000 // the clock has gone on
		}
		result, err := Load(ctx, target, source, Options{RequestBytes: smallRequests, Progress: func(p Progress) { phase.Store(int64(p.Phase)) }})
		if kill(nil); err == nil {
			checkSample(t, cluster, result)
			break
		}
		if !errors.Is(err, errKilled) {
			t.Fatalf("after %v: %v", killedAt, err)
		}
	}
	for _, point := range []string{"beginning: after BeginRestore", "splitting shards: after SplitShard", "writing keys: key 339", "writing settings: after SetSetting",
		"granting leases: after ImportLeases", "writing users and roles: after ImportPolicy", "ending: before EndRestore", "ending: after EndRestore"} {
		if !killedAt[point] {
			t.Errorf("no process was killed at %q", point)
		}
	}
}

func TestResumeSendsNothingThatWasAcknowledged(t *testing.T) {
	t.Parallel()
	cluster := clustertest.Start(t, clustertest.Config{})
	target, fail := targetOf(cluster, nil), make(chan struct{})
	done := make(chan error, 1)
	go func() {
		_, err := Load(t.Context(), target, sample(func(i int) error {
			if i == 550 {
				<-fail
				return errKilled
			}
			return nil
		}), Options{RequestBytes: smallRequests})
		done <- err
	}()
	var record *Record
	clustertest.Eventually(t, "the running load records its keys", func() error {
		if record = must(ReadRecord(t.Context(), target)); record == nil || record.Keys < 540 {
			return fmt.Errorf("the record is %+v", record)
		}
		return nil
	})
	close(fail)
	if err := <-done; !errors.Is(err, errKilled) {
		t.Fatal(err)
	}
	var read atomic.Int64
	var last Progress
	result := must(Load(t.Context(), target, sample(func(int) error { read.Add(1); return nil }), Options{Progress: func(p Progress) {
		if p.Phase == WritingKeys {
			last = p
		}
	}}))
	if read.Load() > 60 || !result.Resumed || last.Earlier < record.Bytes || last.Done != result.Bytes {
		t.Errorf("read %d keys; %+v; last %+v", read.Load(), result, last)
	}
	checkSample(t, cluster, result)
}

func TestKilledBetweenEnds(t *testing.T) {
	t.Parallel()
	cluster := clustertest.Start(t, clustertest.Config{})
	observer := targetOf(cluster, nil)
	ctx, kill := context.WithCancelCause(t.Context())
	defer kill(nil)
	target := targetOf(cluster, func(method string, invoke func() error) error {
		if method != "EndRestore" {
			return errors.Join(context.Cause(ctx), invoke())
		}
		ended := make(chan error, 1)
		go func() { ended <- invoke() }()
		for must(observer.Admin.GetRestore(ctx, &pb.GetRestoreRequest{})).Restore.Phase == "loading" && len(ended) == 0 {
		}
		kill(errKilled)
		return errors.Join(errKilled, <-ended)
	})
	source := sample(nil)
	for i := 1; i < sampleKeys; i += 6 { // more shards than a node tells at once
		source.Borders = append(source.Borders, append(sampleKey(i), 'x'))
	}
	source.Borders = append(source.Borders, []byte("key/02"), []byte("key/05"))
	if result, err := Load(ctx, target, source, Options{}); !errors.Is(err, errKilled) || !result.TargetChanged {
		t.Fatalf("%+v, %v", result, err)
	}
	checkSample(t, cluster, must(Load(t.Context(), observer, source, Options{})))
}

// TestEarlyClient has a client that reads between the calls of a load.
func TestEarlyClient(t *testing.T) {
	cluster := clustertest.Start(t, clustertest.Config{})
	early, begun := cluster.ClientAs("root", rootPassword), false
	target := targetOf(cluster, func(method string, invoke func() error) error {
		if begun && method != "UpdateRestore" && !strings.HasPrefix(method, "List") {
			ctx, cancel := context.WithTimeout(t.Context(), 30*time.Millisecond)
			defer cancel()
			if kv, err := early.Get(ctx, sampleKey(1)); err == nil || errors.Is(err, client.ErrNotFound) {
				t.Errorf("before %s a client reads %v, %v", method, kv, err)
			}
		}
		if method == "EndRestore" && !must(pb.NewClusterClient(cluster.Conn()).Status(t.Context(), &pb.StatusRequest{})).AuthEnabled {
			t.Fatal("the cluster is told to serve without its users")
		}
		begun = begun || method == "BeginRestore"
		return invoke()
	})
	result := must(Load(t.Context(), target, sample(nil), Options{}))
	if _, err := early.Get(t.Context(), sampleKey(1)); err != nil {
		t.Errorf("the early client after the end: %v", err)
	}
	checkSample(t, cluster, result)
}

func TestTwoProcesses(t *testing.T) {
	t.Parallel()
	cluster := clustertest.Start(t, clustertest.Config{})
	results := make([]Result, 2)
	var running sync.WaitGroup
	for i, target := range []Target{targetOf(cluster, nil), targetOf(cluster, nil)} {
		running.Go(func() {
			var err error
			if results[i], err = Load(t.Context(), target, sample(nil), Options{RequestBytes: smallRequests}); err != nil {
				t.Error(err)
			}
		})
	}
	running.Wait()
	for _, result := range results {
		checkSample(t, cluster, result)
	}
}

func TestAnotherProcessSplitsFirst(t *testing.T) {
	t.Parallel()
	cluster := clustertest.Start(t, clustertest.Config{})
	target := targetOf(cluster, func(method string, invoke func() error) error {
		if method == "SplitShard" {
			if err := invoke(); err != nil { // as the other process
				return err
			}
		}
		return invoke()
	})
	checkSample(t, cluster, must(Load(t.Context(), target, sample(nil), Options{})))
}

// TestLateProcessChangesNothing holds a process up while another finishes the load, and clients change the cluster.
func TestLateProcessChangesNothing(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	for _, heldAt := range []string{"keys", "ImportLeases"} {
		cluster := clustertest.Start(t, clustertest.Config{})
		ctx, held, goOn := t.Context(), make(chan struct{}), make(chan struct{})
		hold := sync.OnceFunc(func() { close(held); <-goOn })
		reach := func(point string) error {
			if point == heldAt {
				hold()
			}
			return nil
		}
		late, done := targetOf(cluster, func(method string, invoke func() error) error { return errors.Join(reach(method), invoke()) }), make(chan error, 1)
		go func() {
			_, err := Load(ctx, late, sample(func(int) error { return reach("keys") }), Options{})
			done <- err
		}()
		<-held
		must(Load(ctx, targetOf(cluster, nil), sample(nil), Options{}))
		root := cluster.ClientAs("root", rootPassword)
		must(root.DeleteRange(ctx, nil, nil))
		must(root.RevokeWithRevision(ctx, 9))
		close(goOn)
		if err := <-done; err != nil {
			t.Errorf("held at %s: %v", heldAt, err)
		}
		if _, err := root.TimeToLive(ctx, 9); !errors.Is(err, client.ErrLeaseNotFound) || must(root.Count(ctx, nil, nil, 0)) > 0 {
			t.Errorf("held at %s: the lease or keys are back: %v", heldAt, err)
		}
	}
}

// TestNodeLostWhileLoading stops the node that has the admin calls and has founded the cluster.
func TestNodeLostWhileLoading(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	cluster := clustertest.Start(t, clustertest.Config{Nodes: 4})
	var scattered atomic.Bool
	target := targetOf(cluster, func(method string, invoke func() error) error {
		scattered.CompareAndSwap(false, method == "ScatterShards")
		return invoke()
	})
	stop := sync.OnceFunc(func() { cluster.StopNode(0) })
	source := sample(func(i int) error {
		if i%100 == 50 {
			stop()
		}
		return nil
	})
	source.Policy = nil // switching authentication on waits until the lost node's copy has expired
	must(Load(t.Context(), target, source, Options{RequestBytes: smallRequests}))
	if count := must(target.Client.Count(t.Context(), nil, nil, 0)); count != sampleKeys || !scattered.Load() {
		t.Errorf("%d keys; scattered: %v", count, scattered.Load())
	}
}

func TestStalledClusterEndsTheLoad(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	cluster := clustertest.Start(t, clustertest.Config{})
	target, stop := targetOf(cluster, nil), sync.OnceFunc(cluster.Stop)
	if _, err := Load(t.Context(), target, sample(func(int) error { return errKilled }), Options{}); !errors.Is(err, errKilled) {
		t.Fatal(err)
	}
	l := &loader{target: target, source: sample(func(int) error { stop(); return nil }), options: Options{Progress: func(Progress) {}}, requestBytes: smallRequests}
	if err := l.begin(t.Context()); err != nil {
		t.Fatal(err)
	}
	l.target.Patience = 300 * time.Millisecond
	if err := l.writeKeys(t.Context()); !errors.Is(err, ErrStalled) {
		t.Fatal(err)
	}
	cluster.StartNode(0)
	checkSample(t, cluster, must(Load(t.Context(), target, sample(nil), Options{})))
}

func TestRepeatEndsAtOnceWhereWaitingCannotHelp(t *testing.T) {
	for _, final := range []error{&shard.DiskFullError{Node: 2}, &shard.DeniedError{}, &shard.InvalidError{}, client.ErrClosed} {
		attempts := 0
		err := Target{}.Repeat(t.Context(), func(context.Context) error {
			if attempts++; attempts == 1 {
				return shard.ErrBusy
			}
			return final
		})
		if err != final || attempts != 2 {
			t.Errorf("%T: %v after %d attempts", final, err, attempts)
		}
	}
}

func TestSettingsThatAreLeftOut(t *testing.T) {
	t.Parallel()
	cluster := clustertest.Start(t, clustertest.Config{})
	target := targetOf(cluster, nil)
	must(target.Admin.SetSetting(t.Context(), &pb.SetSettingRequest{Name: "snapshot.rate", Value: "1GiB"}))
	source := sample(nil)
	source.Settings = map[string]string{"kv.retention": "1s", "split.size": "0", "placement.full_space": "1",
		"placement.paused": "true", "kv.drop_rate": "0", "snapshot.rate": "2MiB", "of.later.release": "1", "split.load": "3"}
	var warnings []string
	must(Load(t.Context(), target, source, Options{Warn: func(text string) { warnings = append(warnings, text) }}))
	want := map[string]string{"kv.retention": "1s", "split.size": "0", "placement.full_space": "1", "snapshot.rate": "1GiB"}
	if got := settingsOf(t, cluster); !maps.Equal(got, want) || len(warnings) != 5 {
		t.Errorf("%v\n%s", got, strings.Join(warnings, "\n"))
	}
}

func TestStoredDistantWritesIsLoadedAsNever(t *testing.T) {
	t.Parallel()
	cluster := clustertest.Start(t, clustertest.Config{})
	target, source := targetOf(cluster, nil), sample(nil)
	source.Settings = map[string]string{"kv.trust_clocks": "distant-writes"}
	warn := func(text string) { t.Error(text) }
	must(Load(t.Context(), target, source, Options{Warn: warn}))
	if got := settingsOf(t, cluster)["kv.trust_clocks"]; got != "never" {
		t.Errorf("the setting is %q after a load", got)
	}

	must(target.Admin.SetSetting(t.Context(), &pb.SetSettingRequest{Name: "kv.trust_clocks", Value: "always"}))
	for _, want := range []int{1, 0} {
		changed := must(target.ReplaceSettings(t.Context(), source.Settings, SettingsOptions{Warn: warn}))
		if got := settingsOf(t, cluster)["kv.trust_clocks"]; got != "never" || changed != want {
			t.Errorf("the setting is %q after %d changes, want %d", got, changed, want)
		}
	}
}

func TestRefusals(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	ctx, other := t.Context(), sample(nil)
	other.Identity = "other"
	refused := func(what string, target Target, source Source, is func(error) bool) {
		t.Helper()
		if result, err := Load(ctx, target, source, Options{}); !is(err) || result.TargetChanged {
			t.Errorf("%s: %+v, %v", what, result, err)
		}
		record, err := Inspect(ctx, target)
		if record != nil {
			err = record.Admit(source.Identity)
		}
		if !is(err) {
			t.Errorf("inspecting %s: %v", what, err)
		}
	}
	notNew := func(err error) bool { return errors.Is(err, ErrNotNew) }

	used := targetOf(clustertest.Start(t, clustertest.Config{}), nil)
	must(used.Client.Put(ctx, []byte("a"), nil))
	refused("a used cluster", used, other, notNew)
	must(used.Client.Put(ctx, []byte("b"), nil))

	target := targetOf(clustertest.Start(t, clustertest.Config{}), nil)
	if record, err := Inspect(ctx, target); record != nil || err != nil {
		t.Errorf("a new cluster: %v, %v", record, err)
	}
	if _, err := Load(ctx, target, sample(func(int) error { return errKilled }), Options{}); !errors.Is(err, errKilled) {
		t.Fatal(err)
	}
	refused("a half filled cluster", target, other, func(err error) bool {
		running, ok := errors.AsType[*OtherLoadError](err)
		return ok && running.Command == "load sample"
	})
	must(Load(ctx, target, sample(nil), Options{}))
	refused("a filled cluster", target, other, notNew)
	if again := must(Load(ctx, target, sample(nil), Options{})); !again.AlreadyDone || again.Keys != sampleKeys {
		t.Errorf("the same load again: %+v", again)
	}
}

func TestKeyAtTheInitialRevision(t *testing.T) {
	t.Parallel()
	target := targetOf(clustertest.Start(t, clustertest.Config{}), nil)
	first := client.KeyValue{Key: []byte("first"), Value: []byte("v"), Revision: shard.InitialRevision}
	first.CreateRevision, first.Version = shard.InitialRevision, 1
	source := Source{Identity: "converted", FirstRevision: sampleFirst, Spans: []Span{{}},
		Keys: func(context.Context, []byte, []byte) iter.Seq2[client.KeyValue, error] {
			return func(yield func(client.KeyValue, error) bool) { yield(first, nil) }
		}}
	if _, err := Load(t.Context(), target, source, Options{}); err != nil {
		t.Fatal(err)
	}
	if got := must(target.Client.Get(t.Context(), first.Key)); string(got.Value) != "v" || got.Revision != shard.InitialRevision+1 || got.KeyMeta != first.KeyMeta {
		t.Errorf("got %+v", got)
	}
}

// Placement may merge the shards that a load has split by size, but not across a border of the source.
func TestOnlyBordersAreKept(t *testing.T) {
	t.Parallel()
	cluster := clustertest.Start(t, clustertest.Config{})
	source := sample(nil)
	source.Policy = nil
	must(Load(t.Context(), targetOf(cluster, nil), source, Options{}))
	status := must(pb.NewClusterClient(cluster.Conn()).Status(t.Context(), &pb.StatusRequest{Shards: true}))
	for key, kept := range map[int]bool{50: true, 200: false, 333: true, 500: false} {
		if s := shardAt(status, key); s == nil || s.Descriptor_.Mergeable == kept {
			t.Errorf("the shard at %s is %v, want kept: %t", sampleKey(key), s, kept)
		}
	}
}
