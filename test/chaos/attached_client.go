package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// attachedClient depends on one node, and goes elsewhere only if the node tells it to.
type attachedClient struct {
	etcd       *clientv3.Client
	web        *http.Client
	readyURL   string
	watchEnded chan struct{}
}

// attach waits until a node is ready, and opens a watch there. The watch does not ask for a leader, and is not resumed.
func attach(ctx context.Context, c *cluster, n *node) (*attachedClient, error) {
	tls, err := c.clientTLS()
	if err != nil {
		return nil, err
	}
	a := &attachedClient{web: &http.Client{Transport: &http.Transport{TLSClientConfig: tls, DisableKeepAlives: true}},
		readyURL: "https://" + n.Advertise + "/readyz", watchEnded: make(chan struct{})}
	if err := a.awaitReadiness(ctx, http.StatusOK); err != nil {
		return nil, err
	}
	if a.etcd, err = openEtcdClient(c, n.Advertise); err != nil {
		return nil, err
	}
	if err := until(ctx, func() error { return a.watch(ctx) }); err != nil {
		return nil, errors.Join(err, a.etcd.Close())
	}
	return a, nil
}

func (a *attachedClient) watch(ctx context.Context) error {
	stream, err := pb.NewWatchClient(a.etcd.ActiveConnection()).Watch(ctx)
	if err != nil {
		return err
	}
	create := &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte(endKey)}}
	if err := stream.Send(&pb.WatchRequest{RequestUnion: create}); err != nil {
		return err
	}
	if _, err := stream.Recv(); err != nil {
		return err
	}
	go func() {
		defer close(a.watchEnded)
		for {
			if answer, err := stream.Recv(); err != nil || answer.Canceled {
				return
			}
		}
	}()
	return nil
}

func (a *attachedClient) awaitReadiness(ctx context.Context, want int) error {
	return until(ctx, func() error {
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, a.readyURL, nil)
		if err != nil {
			return err
		}
		answer, err := a.web.Do(request)
		if err != nil {
			return err
		}
		defer answer.Body.Close()
		if answer.StatusCode != want {
			return fmt.Errorf("/readyz answers %s", answer.Status)
		}
		return nil
	})
}

// awaitDismissal waits until the node has ended the watch and is not ready. It closes the client.
func (a *attachedClient) awaitDismissal(ctx context.Context) error {
	defer a.etcd.Close()
	select {
	case <-a.watchEnded:
	case <-ctx.Done():
		return errors.New("it has not ended its watch")
	}
	if err := a.awaitReadiness(ctx, http.StatusServiceUnavailable); err != nil {
		return fmt.Errorf("it does not say that it is not ready: %w", err)
	}
	return nil
}
