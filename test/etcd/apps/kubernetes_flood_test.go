package apps

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	floodWriters, floodPuts = 4000, 100
	floodTime               = 30 * time.Second
)

// TestKubernetesThroughAFlood overloads the nodes from another client. No watch may end or miss a write, and no cache
// may list again. Writes may fail.
func TestKubernetesThroughAFlood(t *testing.T) {
	reportVersion(t, "kubeadm version -o short")
	t.Run("waiting", func(t *testing.T) { watchThroughFlood(t, patience) })
	t.Run("deadline", func(t *testing.T) { watchThroughFlood(t, 2*time.Second) })
}

var acknowledgedMap = regexp.MustCompile(`(?m)^created (\d+)\n`)

func watchThroughFlood(t *testing.T, deadline time.Duration) {
	s := startAPIServer(startWithKubeadm(t), kubeadmClient)
	s.createCertificate("importer", kubeadmCA)
	watch := s.start("watch.log", "exec "+defaultConfigMaps+"?watch=true --no-buffer -m 900")
	writer := s.start("writer.log", `for ((i = 1; ; i++)); do
		`+defaultConfigMaps+` -d '{"metadata":{"name":"map-'$i'"}}' -o /dev/null && echo created $i || echo lost $i
		sleep 0.2
	done`)
	s.must(watch.AwaitLog(patience, "ADDED", "map-"))
	cacheStarts := s.startsOfCaches()

	flood(t, s.connectAs("importer", kubeadmCA), deadline)
	writes := len(submatches(acknowledgedMap, writer.Log()))
	t.Logf("kube-apiserver: %d writes succeeded, %d failed", writes, strings.Count(writer.Log(), "lost "))

	s.await("writes after the flood", func() error {
		if len(submatches(acknowledgedMap, writer.Log())) < writes+15 {
			return errors.New("too few have succeeded")
		}
		return nil
	})
	// For 30 s a cache resumes a watch that has ended, and only the log shows that.
	if ended := strings.Count(s.process.Log(), "watch chan error"); ended > 0 {
		t.Errorf("%d watches of kube-apiserver have ended", ended)
	}
	if s.startsOfCaches() != cacheStarts {
		t.Error("caches have listed their objects again")
	}
	if !watch.Running() {
		t.Fatal("the watch of config maps has ended")
	}
	for _, number := range submatches(acknowledgedMap, writer.Log()) {
		s.must(watch.AwaitLog(patience, "ADDED", `"map-`+number+`"`))
	}
}

// flood keeps floodWriters transactions in flight for floodTime.
func flood(t *testing.T, client *clientv3.Client, deadline time.Duration) {
	_, err := client.Put(t.Context(), "/import/", "") // a client without access would cause no load
	check(t, err)
	ctx, stop := context.WithCancel(t.Context())
	defer time.AfterFunc(floodTime, stop).Stop() // a deadline would reach the servers
	var succeeded, failed atomic.Int64
	var writers sync.WaitGroup
	for writer := range floodWriters {
		writers.Go(func() {
			var puts []clientv3.Op
			for i := range floodPuts {
				puts = append(puts, clientv3.OpPut(fmt.Sprintf("/import/%d/%d", i, writer), "value"))
			}
			for ctx.Err() == nil {
				call, cancel := context.WithTimeout(ctx, deadline)
				if _, err := client.Txn(call).Then(puts...).Commit(); err == nil {
					succeeded.Add(1)
				} else if ctx.Err() == nil {
					failed.Add(1)
					time.Sleep(time.Second) // or rejected writers would take the CPU from kube-apiserver
				}
				cancel()
			}
		})
	}
	writers.Wait()
	t.Logf("the flood: %d transactions succeeded, %d failed", succeeded.Load(), failed.Load())
}
