package feed

import (
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

// bundleClient notes the responses of a watch's subscriptions, and the answers for their bundle.
type bundleClient struct {
	h         *harness
	responses map[uint64][]shard.Result // by subscription; 0: answers
}

const testWatch = 9

// newBundleClient has a subscription with ID n+1 for each key n. The last one has credit for one event.
func newBundleClient(t *testing.T, keys int) *bundleClient {
	c := &bundleClient{newHarness(t, 1<<20), map[uint64][]shard.Result{}}
	for n := range keys {
		command := shard.Command{Op: shard.OpID{Sequence: testWatch}, Start: key(n), End: key(n + 1), Bytes: 1000}
		if n == keys-1 {
			command.Bytes = 1
		}
		if err := c.h.stream.Subscribe(uint64(n+1), &command, 0, c.h, c.receive); err != nil {
			t.Fatal(err)
		}
	}
	c.h.run()
	clear(c.responses)
	return c
}

func (c *bundleClient) receive(p shard.Response) {
	c.responses[p.ID] = append(c.responses[p.ID], p.Result)
}

func (c *bundleClient) ask(r shard.Revision) {
	c.h.stream.CloseWatch(&shard.Command{Op: shard.OpID{Sequence: testWatch}, Revision: r}, c.receive)
}

func TestBundleHasOneAnswer(t *testing.T) {
	c := newBundleClient(t, 20)
	c.h.newest = 7
	c.ask(5)
	c.ask(7)
	c.h.run()
	if answers := c.responses[0]; len(c.responses) != 1 || len(answers) != 1 || answers[0].Revision != 7 || answers[0].Count != testWatch {
		t.Errorf("responses %+v", c.responses)
	}
}

func TestSubscriptionThatIsBehindLeavesItsBundle(t *testing.T) {
	c := newBundleClient(t, 2)
	c.h.put(1)
	c.h.write(2, 1)
	c.ask(2)
	c.h.run()
	own := c.responses[2]
	if last := own[len(own)-1]; last.Found || last.Revision != 1 || len(c.responses[0]) != 1 {
		t.Fatalf("without credit: %+v", c.responses)
	}
	c.h.stream.Control(2, &shard.Command{Bytes: 1000})
	c.h.run()
	own = c.responses[2]
	if last := own[len(own)-1]; !last.Found || last.Revision != 2 {
		t.Errorf("with credit: %+v", own)
	}
}

func TestBundleEndsWithItsMembers(t *testing.T) {
	c := newBundleClient(t, 2)
	c.ask(1) // in the future
	c.h.run()
	c.ask(1)
	if c.h.run(); len(c.responses[0]) > 0 || len(c.h.stream.bundles) > 0 || c.h.hub.Stats().Subscriptions > 0 {
		t.Errorf("responses %+v, bundles %v", c.responses, c.h.stream.bundles)
	}
}

// After a merge a watch has two subscriptions in one shard. Its client must not deliver a revision when it has the events of one.
func TestRevisionOfTwoSubscriptionsIsNotExclusive(t *testing.T) {
	c := newBundleClient(t, 3)
	c.h.exclusive = true
	c.h.put(0)
	c.h.put(0, 1)
	if own := c.responses[1]; len(own) != 2 || own[0].Count != 1 || own[1].Count != 3 {
		t.Errorf("responses %+v", own)
	}
}
