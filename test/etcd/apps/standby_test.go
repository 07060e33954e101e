package apps

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kiloraft/kiloraft/test/internal/subprocess"
)

const (
	sourceURLs = "https://127.0.0.1:2371,https://127.0.0.1:2372,https://127.0.0.1:2373"
	fromSource = " --from " + sourceURLs + " --from-cacert " + kubeadmCA + ".crt" +
		" --from-cert " + kubeadmClient + ".crt --from-key " + kubeadmClient + ".key"
)

// TestKubernetesMovesToAStandby moves a kube-apiserver that lists both clusters from etcd to Kiloraft, under load. No
// acknowledged write may be lost, no watch may end, and no cache may list again.
func TestKubernetesMovesToAStandby(t *testing.T) {
	reportVersion(t, "kubeadm version -o short")
	if isControl() {
		t.Skip("etcd has no standby")
	}
	s := newShell(t)
	startNodes := strings.Replace(pageBlock(t, "kubeadm", 0), "\nnodes ", "\nnodes --standby ", 1)
	s.run(loneKubeadm + nodesFunction(t) + startNodes)
	members := startKubeadmEtcd(s)
	server := startAPIServer(s, kubeadmClient, "--etcd-servers="+sourceURLs) // adds to the nodes
	server.awaitCaches(server.newestVersion())
	const quiet = namespaces + "/default/serviceaccounts"
	quietWatch := s.start("quiet.log", "exec "+quiet+"?watch=true --no-buffer -m 900")
	work := server.startWork("--retry 60 --retry-delay 1") // a write to a fenced etcd gets status 500
	load := server.startSecretLoad()
	work.awaitWrites(50)

	s.start("run.log", onPageNodes+"standby run"+fromSource)
	// The standby has no events from before its copy. A quiet watch passes that revision with a progress report.
	server.awaitCaches(s.awaitStandby("following"))
	work.awaitWrites(10)
	s.run(onPageNodes + "standby verify" + fromSource)
	load.endPhase("before the promotion", false)

	last := promoteFromEtcd(s, members)
	work.awaitWrites(5)
	load.endPhase("during the promotion", true)

	work.awaitWrites(25)
	server.awaitCaches(last + 1)
	s.run(quiet + ` -d '{"metadata":{"name":"moved"}}'`)
	s.must(quietWatch.AwaitLog(patience, "ADDED", "moved"))
	load.endPhase("after the promotion", false)
	load.finish(s.connectAs(kubeadmClient, kubeadmCA))
	work.finish()
}

// startKubeadmEtcd starts the members of sourceURLs with kubeadm's certificates and its interval of progress reports.
func startKubeadmEtcd(s shell) (members []*subprocess.Process) {
	for i, url := range strings.Split(sourceURLs, ",") {
		members = append(members, s.start(fmt.Sprintf("e%d.log", i+1), fmt.Sprintf(`exec etcd --name e%[1]d \
			--initial-cluster e1=http://127.0.0.1:2381,e2=http://127.0.0.1:2382,e3=http://127.0.0.1:2383 \
			--{listen,initial-advertise}-peer-urls=http://127.0.0.1:238%[1]d --{listen,advertise}-client-urls=%[2]s \
			--cert-file pki/etcd/server.crt --key-file pki/etcd/server.key --trusted-ca-file pki/etcd/ca.crt \
			--client-cert-auth --watch-progress-notify-interval 5s`, i+1, url)))
	}
	for _, member := range members {
		s.must(member.AwaitLog(patience, "serving client traffic"))
	}
	return members
}

// promoteFromEtcd stops the members when the promotion waits for that. It returns etcd's last revision.
func promoteFromEtcd(s shell, members []*subprocess.Process) int64 {
	promotion := s.start("promote.log", onPageNodes+"standby promote --yes"+fromSource)
	last, drained := s.awaitStandby("drained"), time.Now()
	for _, member := range members {
		check(s.T, member.Signal(syscall.SIGTERM))
	}
	for _, member := range members {
		if !member.EndsWithin(patience) {
			s.Fatal("etcd does not stop")
		}
	}
	s.Logf("etcd has stopped after %.1f s", time.Since(drained).Seconds())
	if !promotion.EndsWithin(patience) || promotion.Wait() != nil {
		s.Fatalf("the promotion has not succeeded: %s", subprocess.LastLines(promotion.Log(), 3))
	}
	return last
}

// awaitStandby waits for a state of the page's nodes, and returns their position.
func (s shell) awaitStandby(state string) int64 {
	s.Helper()
	var status struct {
		State    string
		Position int64
	}
	s.await("the state "+state, func() error {
		check(s.T, json.Unmarshal([]byte(s.run(onPageNodes+"standby status -o json")), &status))
		if status.State != state {
			return fmt.Errorf("it is %s", status.State)
		}
		return nil
	})
	return status.Position
}

var cacheVersion = regexp.MustCompile(`(?m)^apiserver_watch_cache_resource_version(\S+) (\S+)$`)

// awaitCaches returns when each of the server's caches has reached a revision, by its watch or by a new list.
func (s apiServer) awaitCaches(revision int64) {
	s.Helper()
	s.await(fmt.Sprint("all caches to reach revision ", revision), func() error {
		metrics := s.run(callAPIServer + "/metrics | grep ^apiserver_watch_cache_")
		caches := cacheVersion.FindAllStringSubmatch(metrics, -1)
		if begun := strings.Count(metrics, "_initializations_total"); begun == 0 || len(caches) != begun {
			return fmt.Errorf("%d of %d caches report a revision", len(caches), begun)
		}
		for _, m := range caches {
			if reached, err := strconv.ParseFloat(m[2], 64); err != nil || int64(reached) < revision {
				return fmt.Errorf("%s is at %s", m[1], m[2])
			}
		}
		return nil
	})
}

// secretLoad creates secrets from several clients. Unlike configMapWork, it repeats no write.
type secretLoad struct {
	apiServer
	client *http.Client
	stop   func()

	mu       sync.Mutex
	versions map[string]string // the acknowledged resourceVersions, by name
	lastAck  time.Time
	counts   loadCounts // of the current phase
}

type loadCounts struct {
	writes, failures int
	longestPause     time.Duration
	lastFailure      error
}

func (s apiServer) startSecretLoad() *secretLoad {
	const writers, interval = 4, 40 * time.Millisecond
	own := s.path("pki/apiserver-kubelet-client")
	files := transport.TLSInfo{TrustedCAFile: s.path("pki/ca.crt"), CertFile: own + ".crt", KeyFile: own + ".key"}
	config, err := files.ClientConfig()
	check(s.T, err)
	overTLS := &http.Transport{TLSClientConfig: config, ForceAttemptHTTP2: true}
	l := &secretLoad{apiServer: s, versions: map[string]string{}, lastAck: time.Now(),
		client: &http.Client{Transport: overTLS, Timeout: patience}}
	ctx, cancel := context.WithCancel(s.Context())
	var writing sync.WaitGroup
	for writer := range writers {
		writing.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				name := fmt.Sprintf("secret-%d-%d", writer, i)
				version, err := l.create(name)
				l.record(name, version, err)
				time.Sleep(interval)
			}
		})
	}
	l.stop = func() { cancel(); writing.Wait() }
	s.Cleanup(l.stop)
	return l
}

func (l *secretLoad) create(name string) (resourceVersion string, err error) {
	answer, err := l.client.Post("https://192.0.2.1:6443/api/v1/namespaces/default/secrets", "application/json",
		strings.NewReader(fmt.Sprintf(`{"metadata":{"name":%q}}`, name)))
	if err != nil {
		return "", err
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusCreated {
		text, _ := io.ReadAll(answer.Body)
		return "", fmt.Errorf("%s: %s", answer.Status, text)
	}
	var secret struct {
		Metadata struct{ ResourceVersion string }
	}
	err = json.NewDecoder(answer.Body).Decode(&secret)
	return secret.Metadata.ResourceVersion, err
}

func (l *secretLoad) record(name, version string, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err != nil {
		l.counts.failures++
		l.counts.lastFailure = err
		return
	}
	l.counts.writes++
	l.counts.longestPause = max(l.counts.longestPause, time.Since(l.lastAck))
	l.versions[name], l.lastAck = version, time.Now()
}

// endPhase logs the writes since the last call. Some must have succeeded, and all unless mayFail is set.
func (l *secretLoad) endPhase(name string, mayFail bool) {
	l.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	c := l.counts
	l.counts = loadCounts{}
	l.Logf("%s: %d writes, %d failed, longest pause %.1f s", name, c.writes, c.failures, c.longestPause.Seconds())
	if c.writes == 0 || (c.failures > 0 && !mayFail) {
		l.Errorf("%s, writes have not succeeded; the last error: %v", name, c.lastFailure)
	}
}

// finish stops the writers. The nodes must have each acknowledged write at its revision. It asks them directly, because
// the server's cache would still list a lost write.
func (l *secretLoad) finish(nodes *clientv3.Client) {
	l.Helper()
	l.stop()
	const prefix = "/registry/secrets/default/"
	stored, err := nodes.Get(l.ctx(), prefix, clientv3.WithPrefix())
	check(l.T, err)
	revisions := map[string]int64{}
	for _, kv := range stored.Kvs {
		revisions[string(kv.Key)] = kv.ModRevision
	}
	for name, version := range l.versions {
		if got := fmt.Sprint(revisions[prefix+name]); got != version {
			l.Fatalf("%s has the revision %s, and was acknowledged with %s", name, got, version)
		}
	}
}
