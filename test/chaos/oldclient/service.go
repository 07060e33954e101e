package main

import (
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
)

// Service has the calls. They return the client's errors in the Answer.
type Service struct {
	client  *client.Client
	watcher *client.Watcher // only Next uses it, and one Next runs at a time
}

// Request has the arguments of all calls. ../old_client.go has the same fields.
type Request struct {
	Timeout    time.Duration
	Key, Value []byte
	Compare    shard.Compare
	Accounts   [][]byte
}

// Answer has the results of all calls. ../old_client.go has the same fields.
type Answer struct {
	Error string // "": none
	Class string // of the error; see classOf

	KeyValue client.KeyValue // of a put or delete, only the revision
	Swap     client.SwapResult
	Watch    client.WatchResponse
}

// classOf names the errors that callers tell apart.
func classOf(err error) string {
	var full *client.DiskFullError
	switch {
	case errors.Is(err, client.ErrUndetermined):
		return "undetermined"
	case errors.Is(err, client.ErrNotFound):
		return "not found"
	case errors.Is(err, context.DeadlineExceeded):
		return "deadline"
	case errors.As(err, &full):
		return "disk full"
	}
	return ""
}

func (a *Answer) setError(err error) {
	if err != nil {
		a.Error, a.Class = err.Error(), classOf(err)
	}
}

func (q *Request) run(a *Answer, call func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), q.Timeout)
	defer cancel()
	a.setError(call(ctx))
	return nil
}

// Put puts Value at Key.
func (s *Service) Put(q *Request, a *Answer) error {
	return q.run(a, func(ctx context.Context) (err error) {
		a.KeyValue.Revision, err = s.client.Put(ctx, q.Key, q.Value)
		return err
	})
}

// Delete deletes Key.
func (s *Service) Delete(q *Request, a *Answer) error {
	return q.run(a, func(ctx context.Context) (err error) {
		a.KeyValue.Revision, err = s.client.Delete(ctx, q.Key)
		return err
	})
}

// Get reads Key.
func (s *Service) Get(q *Request, a *Answer) error {
	return q.run(a, func(ctx context.Context) (err error) {
		a.KeyValue, err = s.client.Get(ctx, q.Key)
		return err
	})
}

// Swap puts Value at Key if Compare holds.
func (s *Service) Swap(q *Request, a *Answer) error {
	condition := client.IfAbsent()
	switch q.Compare.Kind {
	case shard.CompareRevision:
		condition = client.IfRevision(q.Compare.Revision)
	case shard.CompareValue:
		condition = client.IfValue(q.Compare.Value)
	}
	return q.run(a, func(ctx context.Context) (err error) {
		a.Swap, err = s.client.CompareAndSwap(ctx, q.Key, condition, q.Value)
		return err
	})
}

// Transfer moves a third of the balance of each of Accounts to the next one, in one transaction.
func (s *Service) Transfer(q *Request, a *Answer) error {
	return q.run(a, func(ctx context.Context) error {
		_, err := s.client.Transact(ctx, func(tx *client.Tx) error { return transfer(tx, q.Accounts) })
		return err
	})
}

func transfer(tx *client.Tx, accounts [][]byte) error {
	amount := 0
	for i, key := range accounts {
		kv, err := tx.Get(key)
		if err != nil {
			return err
		}
		balance, err := strconv.Atoi(string(kv.Value))
		if err != nil {
			return err
		}
		if balance += amount; i < len(accounts)-1 {
			amount = balance / 3
			balance -= amount
		}
		if err := tx.Put(key, []byte(strconv.Itoa(balance))); err != nil {
			return err
		}
	}
	return nil
}

// Next returns the next response of one watch of all keys, from the first revision on.
func (s *Service) Next(_ *Request, a *Answer) (err error) {
	if s.watcher == nil {
		s.watcher, err = s.client.Watch(context.Background(), client.WatchOptions{From: 1, Previous: true})
	}
	if err == nil {
		a.Watch, err = s.watcher.Next()
	}
	a.setError(err)
	return nil
}
