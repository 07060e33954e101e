package calls

import (
	"context"
	"errors"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

// call is one run of a Kind. The first error cancels its context, so that its later steps fail at once.
type call struct {
	ctx           context.Context
	fail          context.CancelCauseFunc
	client, other *clientv3.Client // of two nodes
	took          time.Duration
}

// check takes the results of a request, and reports whether it has succeeded.
func (c *call) check(_ any, err error) bool {
	if err != nil {
		c.fail(err)
	}
	return err == nil
}

func (c *call) time(step func()) {
	began := time.Now()
	step()
	c.took = time.Since(began)
}

func (c *call) timeOp(op clientv3.Op) { c.time(func() { c.check(c.client.Do(c.ctx, op)) }) }

// timeEight times eight steps at once, half of them at each node.
func (c *call) timeEight(step func(*clientv3.Client)) {
	c.time(func() {
		var all sync.WaitGroup
		for range 4 {
			all.Go(func() { step(c.client) })
			all.Go(func() { step(c.other) })
		}
		all.Wait()
	})
}

func (c *call) put(client *clientv3.Client, key string, options ...clientv3.OpOption) (revision int64) {
	answer, err := client.Put(c.ctx, key, value, options...)
	if !c.check(answer, err) {
		return 0
	}
	return answer.Header.Revision
}

func (c *call) grant() clientv3.LeaseID {
	answer, err := c.client.Grant(c.ctx, 3600)
	if !c.check(answer, err) {
		return 0
	}
	return answer.ID
}

// leaseWithKey returns a new lease that has one key.
func (c *call) leaseWithKey() clientv3.LeaseID {
	id := c.grant()
	c.put(c.client, newKey(), clientv3.WithLease(id))
	return id
}

func (c *call) revoke(id clientv3.LeaseID) { c.check(c.client.Revoke(c.ctx, id)) }

// watch returns when the watch exists. It ends with the call.
func (c *call) watch(key string, options ...clientv3.OpOption) clientv3.WatchChan {
	w := c.client.Watch(c.ctx, key, append(options, clientv3.WithCreatedNotify())...)
	c.await(w)
	return w
}

func (c *call) await(w clientv3.WatchChan) {
	response, open := <-w
	if c.check(response, response.Err()) && !open {
		c.fail(errors.New("the watch has ended"))
	}
}

// awaitProgress waits as kube-apiserver does for a consistent list.
func (c *call) awaitProgress(w clientv3.WatchChan, revision int64) {
	again := time.Tick(100 * time.Millisecond)
	c.check(nil, c.client.RequestProgress(c.ctx))
	for c.ctx.Err() == nil {
		select {
		case response := <-w:
			if !c.check(response, response.Err()) || response.Header.GetRevision() >= revision {
				return
			}
		case <-again:
			c.check(nil, c.client.RequestProgress(c.ctx))
		}
	}
}

// withMutex calls use within a new session.
func (c *call) withMutex(use func(*concurrency.Mutex)) {
	session, err := concurrency.NewSession(c.client, concurrency.WithContext(c.ctx))
	if c.check(session, err) {
		use(concurrency.NewMutex(session, "/lock"))
		c.check(nil, session.Close())
	}
}
