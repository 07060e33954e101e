package server

import (
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/kiloraft/kiloraft/server/etcdapi"
)

// etcdCollector has those metrics of etcd that probes and common alerts read, and that are true of a node. As in etcd's Status
// call, the leader is that of the meta shard.
type etcdCollector struct{ *server }

// Describe sends nothing, like that of nodeCollector.
func (etcdCollector) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (c etcdCollector) Collect(out chan<- prometheus.Metric) {
	send := func(name, help string, value float64, labels prometheus.Labels) {
		out <- prometheus.MustNewConstMetric(prometheus.NewDesc(name, help, nil, labels), prometheus.GaugeValue, value)
	}
	oneIf := map[bool]float64{true: 1}
	leader, _ := c.node.MetaLeader()
	if c.node.CutOff() { // what it believes of the leader may be stale
		leader = 0
	}
	stored := float64(c.engine.Stats().DiskBytes)
	send("etcd_server_has_leader", "1 if the meta shard has a leader that answers this node.", oneIf[leader != 0], nil)
	send("etcd_server_is_leader", "1 if this node leads the meta shard.", oneIf[leader == c.identity.Node], nil)
	send("etcd_server_id", "1, with the node's ID in hexadecimal.", 1, prometheus.Labels{"server_id": strconv.FormatUint(uint64(c.identity.Node), 16)})
	send("etcd_server_version", "1, with the version of etcd whose API is served.", 1, prometheus.Labels{"server_version": etcdapi.Version})
	send("etcd_cluster_version", "1, with that version's first two numbers.", 1, prometheus.Labels{"cluster_version": etcdapi.MinorVersion})
	send("etcd_mvcc_db_total_size_in_bytes", "Bytes of the store on disk.", stored, nil)
	send("etcd_mvcc_db_total_size_in_use_in_bytes", "The same: a store needs no defragmentation.", stored, nil)
}
