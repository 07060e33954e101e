package ask

import "github.com/kiloraft/kiloraft/shard"

// Wait is All for a call that blocks. It returns after the last answer.
func Wait[T any](cluster shard.ClusterID, nodes map[shard.NodeID]string,
	call func(id shard.NodeID, address string) (T, error), each func(shard.NodeID, T, error)) {
	done := make(chan struct{})
	start := func(id shard.NodeID, address string, answer func(T, error)) {
		go func() { answer(call(id, address)) }()
	}
	All(cluster, nodes, start, each, func() { close(done) })
	<-done
}
