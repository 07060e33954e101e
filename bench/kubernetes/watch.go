package kubernetes

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/metadata"

	"github.com/kiloraft/kiloraft/bench"
)

// progressPeriod is the time between two progress requests of kube-apiserver's watch cache.
const progressPeriod = 100 * time.Millisecond

// watch follows a collection for an apiserver. As in kube-apiserver, it has a stream of its own.
type watch struct {
	*apiserver
	step    *step
	checker *checker // belongs to follow while that runs
	// stalled makes it read no event until step.loadEnded is closed.
	stalled bool
	// first says that the watch is the first apiserver's, which counts the events that expire.
	first bool
	// serving is held by a consistent list, and by a restart until the watch has caught up.
	serving sync.Mutex
	// close ends follow, which has run since openedAt, and waits for it.
	close    func()
	openedAt time.Duration

	created chan struct{} // closed when the store has created it for the first time
	once    sync.Once
	stream  atomic.Pointer[pb.Watch_WatchClient] // the last one that was created
	// reached is the checker's revision. advanced gets a signal when it has reached awaited, unless that is 0.
	reached, awaited atomic.Int64
	advanced         chan struct{}
}

func (s *step) newWatch(a *apiserver, index int, c *collection, revision int64) *watch {
	name := fmt.Sprintf("apiserver %d, watch of %s", index+1, s.nameOf(c))
	w := &watch{apiserver: a, step: s, checker: newChecker(c, name, revision, &s.findings), stalled: index >= s.APIServers,
		first: index == 0, created: make(chan struct{}), advanced: make(chan struct{}, 1)}
	w.reached.Store(revision)
	return w
}

// nameOf returns the name of a collection, which tells the quiet ones apart.
func (r *run) nameOf(c *collection) []byte { return c.start[len(r.Prefix) : len(c.start)-1] }

// open runs follow until close is called.
func (w *watch) open(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	var following sync.WaitGroup
	w.openedAt, w.close = w.run.now(), func() {
		cancel()
		following.Wait()
	}
	following.Go(func() { w.follow(ctx) })
}

// follow reads events until ctx ends. If its stream breaks, it resumes after the last event, at another endpoint.
func (w *watch) follow(ctx context.Context) {
	ctx = metadata.AppendToOutgoingContext(ctx, rpctypes.MetadataRequireLeaderKey, rpctypes.MetadataHasLeader)
	for {
		e := w.pick()
		err := w.readStream(ctx, e)
		switch {
		case ctx.Err() != nil:
			return
		case errors.Is(err, errCompacted):
			w.step.watchesCompacted.Add(1)
			// A quiet watch is only as recent as its last progress notification, which etcd sends every ten minutes.
			if !w.stalled && w.checker.resource != quiet {
				w.step.failed("%s: it fell behind the compacted revision; raise --compact-interval", w.checker.name)
			}
		default:
			w.step.watchesResumed.Add(1)
			w.step.watchError.Store(new(plainError(err)))
			w.avoid(e)
		}
		if !bench.Sleep(ctx, retryPause) {
			return
		}
	}
}

// readStream opens a stream, and reads it until it fails.
func (w *watch) readStream(ctx context.Context, e *endpoint) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := pb.NewWatchClient(e.conn).Watch(ctx, ReuseEvents())
	if err != nil {
		return err
	}
	c := w.checker
	create := &pb.WatchCreateRequest{Key: c.start, RangeEnd: c.end, StartRevision: c.revision + 1, PrevKv: true, ProgressNotify: true}
	_ = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}) // Recv has the reason of an error
	for {
		response, err := stream.Recv()
		switch {
		case err != nil:
			return err
		case response.CompactRevision != 0:
			err = w.skipTo(response.CompactRevision)
		case response.Canceled:
			err = fmt.Errorf("the store has ended the watch: %s", response.CancelReason)
		case response.Created:
			w.stream.Store(&stream)
			w.once.Do(func() { close(w.created) })
			w.stall(ctx)
		case len(response.Events) == 0:
			c.progress(response.Header.GetRevision())
		default:
			err = w.deliver(response.Events)
		}
		if w.publish(); err != nil {
			return err
		}
	}
}

func (w *watch) stall(ctx context.Context) {
	if w.stalled {
		select {
		case <-w.step.loadEnded:
		case <-ctx.Done():
		}
	}
}

func (w *watch) deliver(batch []*mvccpb.Event) error {
	now := w.run.now()
	for _, e := range batch {
		// etcd leaves out a prev_kv that is compacted. kube-apiserver then ends the watch.
		if compacted := w.run.compacted.Load(); e.PrevKv == nil && e.GetKv().GetVersion() != 1 && e.GetKv().GetModRevision() <= compacted {
			return w.skipTo(compacted)
		}
		if w.first && w.checker.resource == events && e.Type == mvccpb.Event_DELETE {
			w.step.eventsExpired.Add(1)
		}
		// What a watch catches up on after a restart has no lag.
		if sentAt, ok := w.checker.event(e); ok && !w.stalled && sentAt >= w.openedAt {
			w.step.recordEvent(sentAt, now)
		}
	}
	return nil
}

// skipTo makes the watch go on after a compacted revision, where kube-apiserver would list again. It returns errCompacted.
func (w *watch) skipTo(compacted int64) error {
	w.checker.skipTo(compacted)
	return errCompacted
}

// publish tells await how far the watch has come.
func (w *watch) publish() {
	w.reached.Store(w.checker.revision)
	if awaited := w.awaited.Load(); awaited != 0 && w.checker.revision >= awaited {
		select {
		case w.advanced <- struct{}{}:
		default:
		}
	}
}

// await requests progress until the watch has reached a revision, and reports whether it has within a time. Only one
// goroutine at a time may call it.
func (w *watch) await(ctx context.Context, revision int64, timeout time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	w.awaited.Store(revision)
	defer w.awaited.Store(0)
	nextRequest := time.NewTimer(0)
	defer nextRequest.Stop()
	for w.reached.Load() < revision {
		select {
		case <-w.advanced:
		case <-ctx.Done():
			return false
		case <-nextRequest.C:
			request := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}}
			_ = (*w.stream.Load()).Send(request) // follow replaces a broken stream
			nextRequest.Reset(progressPeriod)
		}
	}
	return true
}

// drain waits for a revision as long as the watch advances, and reports whether it has arrived.
func (w *watch) drain(ctx context.Context, revision int64) bool {
	for {
		before := w.reached.Load()
		if w.await(ctx, revision, w.run.Timeout) {
			return true
		}
		if ctx.Err() != nil {
			return false
		}
		if w.reached.Load() == before {
			w.step.failed("%s: it stays at revision %d of %d, so its last events are not checked", w.checker.name, before, revision)
			return false
		}
	}
}
