package robustness

import (
	"context"
	"fmt"
	"math/rand/v2"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/tests/v3/robustness/client"
	"go.etcd.io/etcd/tests/v3/robustness/traffic"
)

// hotKeys sends transactions that compare two or three of six keys, and read them if a compare fails. etcd's traffics
// compare one key at most. The embedded traffic provides the watches and compactions.
type hotKeys struct{ traffic.Traffic }

func (hotKeys) RunKeyValueLoop(ctx context.Context, c *client.RecordingClient, p traffic.RunTrafficLoopParam) {
	modRevisions := map[string]int64{} // as this client last read them
	keys := rand.Perm(6)[:2]
	for p.QPSLimiter.Wait(ctx) == nil {
		select {
		case <-p.Finish:
			return
		default:
		}
		var compares []clientv3.Cmp
		var writes, gets []clientv3.Op
		for _, i := range keys {
			key := fmt.Sprint("key", i)
			compares = append(compares, clientv3.Compare(clientv3.ModRevision(key), "=", modRevisions[key]))
			gets = append(gets, clientv3.OpGet(key))
			put := clientv3.OpPut(key, fmt.Sprint(p.IDs.NewRequestID()))
			writes = append(writes, []clientv3.Op{put, put, clientv3.OpDelete(key), clientv3.OpGet(key)}[rand.IntN(4)])
		}
		txnCtx, cancel := context.WithTimeout(ctx, traffic.RequestTimeout)
		response, err := c.Txn(txnCtx).If(compares...).Then(writes...).Else(gets...).Commit()
		cancel()
		if err != nil || response.Succeeded {
			keys = rand.Perm(6)[:2+rand.IntN(2)]
			continue
		}
		for i, get := range gets {
			key := string(get.KeyBytes())
			modRevisions[key] = 0
			for _, kv := range response.Responses[i].GetResponseRange().Kvs {
				modRevisions[key] = kv.ModRevision
			}
		}
	}
}
