package kubernetes

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

const (
	// listTimeout is how long kube-apiserver waits for its watch cache before it lists from the store.
	listTimeout = 3 * time.Second
	// listsPerInterval is the number of consistent lists of each watch.
	listsPerInterval = 10
	pageKeys         = 500 // kubectl's and client-go's default
	pagesPerList     = 2
)

// consistentList does what kube-apiserver needs to answer a list from its watch cache: it gets the newest revision, and
// waits until the watch has reached it.
func (s *step) consistentList(ctx context.Context, w *watch) error {
	if !w.serving.TryLock() { // its apiserver is restarting
		return nil
	}
	defer w.serving.Unlock()
	began, c := s.now(), w.checker.collection
	revision, err := w.revision(ctx, c)
	if err != nil {
		return fmt.Errorf("a consistent list: %w", err)
	}
	if !w.await(ctx, revision, listTimeout) {
		if s.now() >= s.measureStart && ctx.Err() == nil {
			s.listsFellBack.Add(1)
		}
		err = s.listPages(ctx, w.apiserver, c)
	}
	s.record(ConsistentList, &s.lists, began)
	return err
}

// countAndList counts a collection, and reads its first pages.
func (s *step) countAndList(ctx context.Context, a *apiserver, c *collection) error {
	began := s.now()
	count, err := a.count(ctx, s.forRead(), c.keyRange)
	if err != nil {
		return fmt.Errorf("a count: %w", err)
	}
	s.record(Count, &s.counts, began)
	s.checkCountUnderLoad(c, count)
	return s.listPages(ctx, a, c)
}

// checkCountUnderLoad checks the count of a collection as far as that is possible while it is written.
func (s *step) checkCountUnderLoad(c *collection, count int64) {
	switch slots := int64(len(c.slots)); c.resource {
	case leases, nodeObjects, quiet:
		s.checkCount(c, count, slots, slots)
	case pods:
		s.checkCount(c, count, 0, slots)
	}
}

// checkCount checks the count of a collection whose slots have from least to most keys.
func (s *step) checkCount(c *collection, count, least, most int64) {
	if least, most = c.others+least, c.others+most; count < least || count > most {
		s.findings.add(wrongAnswer, 1, "the count of %v is %d, and must be between %d and %d", c.resource, count, least, most)
	}
}

// listPages reads the first pages of a collection, all at the revision of the first one.
func (s *step) listPages(ctx context.Context, a *apiserver, c *collection) error {
	request := &pb.RangeRequest{Key: c.start, RangeEnd: c.end, Limit: pageKeys}
	var remaining int64
	for i := range pagesPerList {
		began := s.now()
		page, err := a.read(ctx, s.forRead(), request)
		switch {
		case errors.Is(err, errCompacted) && request.Revision != 0 && request.Revision < s.compacted.Load():
			return nil // kube-apiserver answers that the list has expired
		case err != nil:
			return fmt.Errorf("a page: %w", err)
		}
		s.record(Page, &s.pages, began)
		if i == 0 {
			remaining, request.Revision = page.Count, page.Header.GetRevision()
		}
		if !isRightPage(request, page, remaining) {
			s.findings.add(wrongAnswer, 1, "page %d of %v at revision %d is out of order, or does not fit the count: it has %d keys of %d, and %d remain",
				i+1, c.resource, request.Revision, len(page.Kvs), page.Count, remaining)
			return nil
		}
		if !page.More {
			break
		}
		remaining -= int64(len(page.Kvs))
		request.Key = append(page.Kvs[len(page.Kvs)-1].Key, 0)
	}
	return nil
}

func isRightPage(request *pb.RangeRequest, page *pb.RangeResponse, remaining int64) bool {
	return page.Count == remaining && int64(len(page.Kvs)) == min(remaining, request.Limit) && page.More == (remaining > request.Limit) &&
		slices.IsSortedFunc(page.Kvs, func(a, b *mvccpb.KeyValue) int { return bytes.Compare(a.Key, b.Key) }) &&
		!slices.ContainsFunc(page.Kvs, func(kv *mvccpb.KeyValue) bool {
			return kv.ModRevision > request.Revision || bytes.Compare(kv.Key, request.Key) < 0
		})
}
