package client

import (
	"context"
	"sync"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// Revision returns the newest revision of the cluster. No write that was acknowledged before the call
// has a larger one, and all that begin after it returns have. It can be read at (AtRevision,
// ScanOptions.Revision) until it is compacted or older than the retention.
func (c *Client) Revision(ctx context.Context) (_ Revision, err error) {
	c, report := c.observe(ctx, "Revision")
	defer report.end(&err)
	r, err := c.Revisions(ctx)
	return r.Newest, err
}

// Revisions are the newest and the compacted revision of a cluster, in the fields Newest and Compacted.
type Revisions = shard.Revisions

// Revisions returns the newest revision, as Revision does, and the compacted one. Both are of one moment
// during the call. It takes no revision, and concurrent calls share one request.
func (c *Client) Revisions(ctx context.Context) (_ Revisions, err error) {
	c, report := c.observe(ctx, "Revisions")
	defer report.end(&err)
	r, err := c.askRevisions(ctx)
	if err != nil {
		return Revisions{}, &OpError{Op: "ask for the newest revision", Err: err}
	}
	return r, nil
}

// Compact makes r the compacted revision, and returns when that is durable. Reads, History and new watches no longer
// get the versions that were replaced up to r: at once through etcd's API, and through this package as soon as the node
// has heard of it, normally within two seconds. Their space is freed when they are older than the retention, unless a
// watch or the continuous backup still needs them.
//
// The error is ErrCompacted if r is not above the compacted revision, and ErrFutureRevision if it is
// above the newest one. After a lost answer the request is repeated, and succeeds if r is compacted
// by then. After ErrUndetermined, call Revisions to find out.
func (c *Client) Compact(ctx context.Context, r Revision) (err error) {
	c, report := c.observe(ctx, "Compact")
	defer report.end(&err)
	cmd := shard.Command{Kind: shard.KindCompact, Revision: min(r, shard.MaxRevision)}
	if _, err := c.write(ctx, newCall(), &cmd, callOptions{}); err != nil {
		return &OpError{Op: "compact", Err: err}
	}
	return nil
}

// revisionQuestions lets the calls of a client share questions for the newest revision.
//
// A question that is in flight cannot serve a call that arrives now: a write may have been
// acknowledged since the question was answered. So one question is in flight at a time, and all
// calls that arrive meanwhile share the next one.
type revisionQuestions struct {
	mu       sync.Mutex
	inFlight *revisionQuestion
	next     *revisionQuestion
}

type revisionQuestion struct {
	client    *shared
	request   router.Request
	answered  chan struct{} // closed once revisions and err are set
	revisions Revisions
	err       error
}

func (c *Client) newestRevision(ctx context.Context) (Revision, error) {
	r, err := c.askRevisions(ctx)
	return r.Newest, err
}

func (c *Client) askRevisions(ctx context.Context) (Revisions, error) {
	if err := ctx.Err(); err != nil {
		return Revisions{}, err
	}
	s := &c.questions
	s.mu.Lock()
	if s.next == nil {
		s.next = &revisionQuestion{client: c.shared, answered: make(chan struct{})}
	}
	q := s.next
	s.mu.Unlock()
	s.send()
	select {
	case <-q.answered:
		c.report.noteAttempts(q.request.Attempts())
		return q.revisions, q.err
	case <-ctx.Done():
		return Revisions{}, c.gaveUp(shard.SystemSpan(), ctx.Err())
	case <-c.expired(): // the question's own timeout began only when the one before it had ended
		return Revisions{}, c.gaveUp(shard.SystemSpan(), context.DeadlineExceeded)
	}
}

// send sends the next question, unless there is none or another one is in flight.
func (s *revisionQuestions) send() {
	s.mu.Lock()
	q := s.next
	if q == nil || s.inFlight != nil {
		s.mu.Unlock()
		return
	}
	s.inFlight, s.next = q, nil
	s.mu.Unlock()
	err := q.client.router.Prepare(&q.request, &shard.Command{Kind: shard.KindAllocate}, &router.Options{}, q)
	if err == nil {
		err = q.client.router.Submit(&q.request)
	}
	if err != nil {
		s.answer(q, Revisions{}, err)
	}
}

// Complete implements router.Completer.
func (q *revisionQuestion) Complete(*router.Request) {
	res, err := q.request.Result()
	var r Revisions
	if err == nil {
		r, err = res.Revisions()
	}
	q.client.questions.answer(q, r, err)
}

func (s *revisionQuestions) answer(q *revisionQuestion, r Revisions, err error) {
	q.revisions, q.err = r, err
	close(q.answered)
	s.mu.Lock()
	s.inFlight = nil
	s.mu.Unlock()
	s.send()
}
