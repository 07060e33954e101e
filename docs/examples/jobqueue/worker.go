package main

import (
	"bytes"
	"context"
	"errors"
	"log"
	"time"

	"github.com/kiloraft/kiloraft/client"
)

const (
	queue   = "queue/"
	jobs    = queue + "jobs/"
	claims  = queue + "claims/"
	results = "results/"

	// sessionTTL is how long a dead worker keeps its job. In a cluster take 10 s or more, to outlast an election.
	sessionTTL = 3 * time.Second
)

var errDied = errors.New("the worker has died")

type worker struct {
	name string
	dies bool // with its first job
	out  *log.Logger

	client  *client.Client
	session *client.Session
}

// run returns when the queue is empty.
func (w *worker) run(ctx context.Context, endpoints []string) (err error) {
	if w.client, err = client.Open(ctx, client.Options{Endpoints: endpoints}); err != nil {
		return err
	}
	defer w.client.Close() // like the end of a process, this revokes nothing
	for {
		if w.session, err = w.client.NewSession(ctx, sessionTTL); err != nil {
			return err
		}
		// A worker that was paused for too long has lost its lease, and begins again.
		if err := w.emptyQueue(ctx); !errors.Is(err, client.ErrLeaseNotFound) {
			return err
		}
	}
}

func (w *worker) emptyQueue(ctx context.Context) error {
	for {
		scan, isEmpty := withPrefix(jobs), true
		scan.At = new(client.Revision)
		for job, err := range w.client.Scan(ctx, scan) {
			if err != nil {
				return err
			}
			if err := w.attempt(ctx, job); err != nil {
				return err
			}
			isEmpty = false
		}
		if isEmpty {
			return nil
		}
		if err := w.awaitChange(ctx, *scan.At); err != nil {
			return err
		}
	}
}

// attempt does a job, unless another worker has it or has finished it.
func (w *worker) attempt(ctx context.Context, job client.KeyValue) error {
	name := string(job.Key[len(jobs):])
	claim := []byte(claims + name)
	claimed, err := w.client.Batch(ctx, client.BatchRequest{
		Compares: []client.Compare{
			{Key: job.Key, If: client.IfRevision(job.Revision)},
			{Key: claim, If: client.IfAbsent()},
		},
		Then: []client.BatchOp{client.PutOp(claim, []byte(w.name))},
	}, client.WithLease(w.session.Lease()))
	if err != nil || !claimed.Held {
		return err
	}
	if w.dies {
		w.out.Printf("%s dies with job %s", w.name, name)
		return errDied
	}

	output := bytes.ToUpper(job.Value)

	finished, err := w.client.Batch(ctx, client.BatchRequest{
		Compares: []client.Compare{{Key: claim, If: client.IfRevision(claimed.Revision)}},
		Then: []client.BatchOp{
			client.PutOp([]byte(results+name), output), client.DeleteOp(job.Key), client.DeleteOp(claim),
		},
	})
	if finished.Held {
		w.out.Printf("%s finishes job %s", w.name, name)
	}
	return err
}

// awaitChange returns when a job or a claim has changed after a revision.
func (w *worker) awaitChange(ctx context.Context, seen client.Revision) error {
	keys := withPrefix(queue)
	watcher, err := w.client.Watch(ctx, client.WatchOptions{Start: keys.Start, End: keys.End, From: seen + 1})
	if err != nil {
		return err
	}
	defer watcher.Close()
	if _, err := watcher.Next(); !errors.Is(err, client.ErrCompacted) {
		return err
	}
	return nil // the jobs took longer than the retention, so scan again
}
