package transport

import (
	"errors"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/internal/env/envtest"
	"github.com/kiloraft/kiloraft/raftgroup/transport/internal/hosttest"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

func TestFormatOfPasts(t *testing.T) {
	s := goldentest.NewSamples(t, "v3_peer_frames", *update)
	request := goldenRequest
	request.Versions = clusterversion.State{Newest: 4, Minimum: 3, Active: 3}
	request.Past = &past{position: 1 << 40, lineage: storage.Lineage{{Incarnation: 6, Nonce: 1 << 63, Position: 300}, {Incarnation: 7, Nonce: 5, Position: 400}}}
	reply := goldenReply
	reply.Versions, reply.Past = request.Versions, &past{}
	later := []byte("of a later version")
	if got, err := decodeHandshakeRequest(append(s.Bytes("handshake request", appendHandshakeRequest(nil, &request)), later...)); !reflect.DeepEqual(got, request) || err != nil {
		t.Errorf("decoded %+v, %v", got, err)
	}
	if got, err := decodeHandshakeReply(s.Bytes("handshake reply", appendHandshakeReply(nil, &reply))); !reflect.DeepEqual(got, reply) || err != nil {
		t.Errorf("decoded %+v, %v", got, err)
	}
	if got, err := decodePosition(s.Bytes("position, with the frame's length", appendPosition(nil, 300))[api.FrameHeaderBytes:]); got != 300 || err != nil {
		t.Errorf("decoded %d, %v", got, err)
	}
	s.Bytes("refusal: went back", appendRefusal(nil, &RefusedError{Reason: WentBack, Text: "why"}))
	s.Check()
}

func FuzzDecodePosition(f *testing.F) {
	f.Add(appendPosition(nil, 300)[api.FrameHeaderBytes:])
	f.Fuzz(func(t *testing.T, b []byte) {
		position, err := decodePosition(b)
		if err != nil && !errors.Is(err, shard.ErrMalformed) {
			t.Fatal(err)
		}
		if again, err := decodePosition(appendPosition(nil, position)[api.FrameHeaderBytes:]); again != position || err != nil {
			t.Fatalf("%d became %d, %v", position, again, err)
		}
	})
}

func TestPastIsComparedWithTheMark(t *testing.T) {
	seen := storage.Mark{Incarnation: 4, Nonce: 44, Position: 500}
	own := storage.Mark{Incarnation: 4, Nonce: 44, Position: 100}
	for name, c := range map[string]struct {
		incarnation uint64
		past        past
		admitted    bool
	}{
		"the same process":                   {4, past{storage.Lineage{own}, 500}, true},
		"its stream for a snapshot":          {4, past{storage.Lineage{own}, 0}, true},
		"resumed with its memory":            {4, past{storage.Lineage{own}, 499}, false},
		"another start with the same number": {4, past{storage.Lineage{{Incarnation: 4, Nonce: 45}}, 900}, false},
		"an earlier start":                   {3, past{nil, 900}, false},
		"a restart":                          {5, past{storage.Lineage{own, {Incarnation: 5, Position: 500}}, 501}, true},
		"an image that has written since":    {5, past{storage.Lineage{own, {Incarnation: 5, Position: 499}}, 900}, false},
		"a loss that was accepted":           {100_005, past{storage.Lineage{{Incarnation: 100_005, Position: 200}}, 201}, true},
	} {
		if refused := c.past.check(2, c.incarnation, seen); (refused == nil) != c.admitted {
			t.Errorf("%s: %v", name, refused)
		}
	}
}

// storeNode is a node with a store.
type storeNode struct {
	*versionedNode
	t       *testing.T
	fs      *vfs.MemFS
	engine  *storage.Engine
	witness *Witness
	stop    func()
}

// startOnStore begins the next incarnation of the store on fs.
func startOnStore(t *testing.T, f *tcpFixture, id shard.NodeID, fs *vfs.MemFS, adjust ...func(*Config)) *storeNode {
	t.Helper()
	env := envtest.New(uint64(time.Now().UnixNano()))
	e, err := storage.Open(storage.Config{Dir: "store", FS: fs, Env: env, MemoryBytes: 16 << 20})
	if err != nil {
		t.Fatal(err)
	}
	n := &storeNode{t: t, fs: fs, engine: e}
	active := make(chan struct{})
	n.check(errors.Join(e.RaiseMinimum(v15), e.RaiseActive(v15, func() { close(active) })))
	<-active
	identity, _, err := e.Identity()
	n.check(err)
	identity.Incarnation++
	n.commit(func(b *storage.Batch) {
		b.PutIdentity(identity)
		n.check(e.StageStart(b, identity.Incarnation))
	})
	n.witness, err = NewWitness(e, env)
	n.check(err)
	n.versionedNode = startConfigured(f, id, identity.Incarnation, e.Gate(), func(c *Config) {
		c.Witness = n.witness
		for _, f := range adjust {
			f(c)
		}
	})
	stopped := false
	n.stop = func() {
		if !stopped {
			stopped = true
			f.stop(id)
			n.check(errors.Join(n.witness.Save(), e.Close()))
		}
	}
	t.Cleanup(n.stop)
	return n
}

func (n *storeNode) check(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}

func (n *storeNode) commit(stage func(*storage.Batch)) {
	b, done := n.engine.NewBatch(), make(chan struct{})
	stage(b)
	n.check(n.engine.CommitSync(b, 0, func() { close(done) }))
	<-done
}

func (n *storeNode) write() { n.commit(func(b *storage.Batch) { b.PutSupportDuration(time.Second) }) }

func TestImageOfADiskIsRefused(t *testing.T) {
	f := newTCPFixture(t)
	a, b := startOnStore(t, f, 1, vfs.NewCrashableMem()), startOnStore(t, f, 2, vfs.NewCrashableMem())
	exchange(t, a.versionedNode, b.versionedNode, "before")
	image := b.fs.CrashClone(vfs.CrashCloneCfg{})
	b.write()
	exchange(t, a.versionedNode, b.versionedNode, "one write later")
	own := b.fs.CrashClone(vfs.CrashCloneCfg{})
	b.stop()
	for start := range 3 { // a supervisor repeats the start, and each one writes more than was lost
		if start == 2 {
			a.stop()
			a = startOnStore(t, f, 1, a.fs)
		}
		old := startOnStore(t, f, 2, image)
		old.write()
		old.write()
		excluded(t, a.versionedNode, old.versionedNode, WentBack, "the store does not have that")
		old.stop()
	}
	if r := a.witness.Refusals(); len(r) != 1 || r[0].Node != 2 || r[0].Reason != WentBack {
		t.Errorf("refusals %+v", r)
	}
	exchange(t, a.versionedNode, startOnStore(t, f, 2, own).versionedNode, "its own store after a power failure")
	if r := a.witness.Refusals(); len(r) != 0 {
		t.Errorf("refusals %+v", r)
	}
}

func TestRunningProcessIsNotReplaced(t *testing.T) {
	f := newTCPFixture(t)
	var answers atomic.Bool
	gate := clusterversion.NewGate(testVersions)
	a := startConfigured(f, 1, 1, gate, func(c *Config) {
		c.Running = func(string, shard.NodeID, time.Duration) (uint64, bool) { return 1, answers.Load() }
	})
	b := startVersioned(f, 2, 1, testVersions)
	exchange(t, a, b, "before")
	address := "elsewhere:7400"
	copyConnects := func() error {
		h := handshakeRequest{Cluster: testCluster, Node: 2, Incarnation: 9, Process: 99, Target: 1, Address: address,
			Versions: testVersions}
		_, err := answer(t, dialRaw(t, a.cfg.Address).open(appendHandshakeRequest(nil, &h)))
		return err
	}
	var refused *RefusedError
	answers.Store(true)
	if err := copyConnects(); !errors.As(err, &refused) || refused.Reason != CopiedStore || !strings.Contains(refused.Text, b.cfg.Address) {
		t.Errorf("while the node answers: %v", err)
	}

	answers.Store(false)
	if err := copyConnects(); !errors.As(err, &refused) || refused.Reason != NotReady {
		t.Errorf("while the node is paused: %v", err)
	}

	address = b.cfg.Address
	var sending atomic.Bool
	sent := make(chan struct{})
	sending.Store(true)
	go func() {
		defer close(sent)
		for ; sending.Load(); time.Sleep(time.Millisecond) {
			hosttest.Send(b, 1, "busy")
		}
	}()
	err := copyConnects()
	sending.Store(false)
	<-sent
	if !errors.As(err, &refused) || refused.Reason != NotReady {
		t.Errorf("while the node only sends: %v", err)
	}
	exchange(t, a, b, "after")

	f.stop(2)
	hosttest.Poll(t, "a later process is admitted", func() bool { return copyConnects() == nil })
}
