package calls

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

const (
	// Namespaces is the number of key ranges, and so the most shards that have keys.
	Namespaces       = 256
	keysPerNamespace = 8
	prefix           = "/registry/pods/"

	// A kind ends after callsPerNodeMax calls of each node, or after kindTime.
	callsPerNodeMax = 30
	kindTime        = 3 * time.Second
	callTimeout     = 30 * time.Second
	// pause lets a cluster finish what it does after an answer.
	pause = 2 * time.Millisecond
)

var value = strings.Repeat("0123456789", 100)

// Namespace returns the prefix of the i-th key range.
func Namespace(i int) string { return fmt.Sprintf("%sns-%02x/", prefix, i) }

func anyNamespace() string  { return Namespace(rand.N(Namespaces)) }
func allNamespaces() string { return prefix }
func oldKey() string        { return fmt.Sprint(anyNamespace(), rand.N(keysPerNamespace)) }
func newKey() string        { return fmt.Sprint(anyNamespace(), "new-", rand.Uint64()) }

// Cluster has a client for each node.
type Cluster []*clientv3.Client

// Open connects to a cluster, and writes the keys that the calls use.
func Open(ctx context.Context, endpoints []string) (c Cluster, err error) {
	for _, endpoint := range endpoints {
		client, err := clientv3.New(clientv3.Config{Endpoints: []string{endpoint}, Logger: zap.NewNop()})
		if err != nil {
			return nil, errors.Join(err, c.Close())
		}
		c = append(c, client)
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	for namespace := range Namespaces {
		var puts []clientv3.Op
		for i := range keysPerNamespace {
			puts = append(puts, clientv3.OpPut(fmt.Sprint(Namespace(namespace), i), value))
		}
		if _, err := c[0].Txn(ctx).Then(puts...).Commit(); err != nil {
			return nil, errors.Join(err, c.Close())
		}
	}
	return c, nil
}

// Close closes the clients.
func (c Cluster) Close() (err error) {
	for _, client := range c {
		err = errors.Join(err, client.Close())
	}
	return err
}

// Kind is a kind of call.
type Kind struct {
	Name string
	run  func(*call) // prepares what it needs, and times the step that the name says
}

// Measure returns the milliseconds of each call, for each cluster. All clusters have the same number of nodes.
func (k Kind) Measure(ctx context.Context, clusters []Cluster) ([][]float64, error) {
	millis, began := make([][]float64, len(clusters)), time.Now()
	for pass := 0; pass < callsPerNodeMax && (pass < 2 || time.Since(began) < kindTime); pass++ {
		for node := range clusters[0] {
			for i, cluster := range clusters {
				time.Sleep(pause)
				took, err := k.measureOnce(ctx, cluster, node)
				if err != nil {
					return nil, fmt.Errorf("%s: %w", k.Name, err)
				}
				millis[i] = append(millis[i], took.Seconds()*1e3)
			}
		}
	}
	return millis, nil
}

func (k Kind) measureOnce(ctx context.Context, cluster Cluster, node int) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	c := &call{client: cluster[node], other: cluster[(node+1)%len(cluster)]}
	c.ctx, c.fail = context.WithCancelCause(ctx)
	k.run(c)
	return c.took, context.Cause(c.ctx)
}
