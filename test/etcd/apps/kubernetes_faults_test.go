package apps

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/kiloraft/kiloraft/test/internal/proxy"
	"github.com/kiloraft/kiloraft/test/internal/subprocess"
)

// writesPerCut take 10 s at least. A node that does not serve has ended its watches by then.
const writesPerCut = 50

// TestKubernetesThroughFaults cuts each link between the nodes in turn, and then restarts them as a StatefulSet does. No write
// may fail, and no watch may end.
func TestKubernetesThroughFaults(t *testing.T) {
	reportVersion(t, "kubeadm version -o short")
	if isControl() {
		t.Skip("a member of etcd that loses the link to its leader serves nothing")
	}
	nodes := startProxiedNodes(newShell(t))
	work := startAPIServer(nodes.shell, kubeadmClient).startWork()
	work.awaitWrites(5)
	for _, ends := range [][2]int{{1, 2}, {2, 3}, {3, 1}} {
		heal := nodes.proxy.Block(proxy.Between(ends[:1], ends[1:]))
		work.awaitWrites(writesPerCut)
		t.Logf("the link between nodes %d and %d is cut: %s", ends[0], ends[1], work.summary())
		check(t, heal())
	}
	for number := 1; number <= len(endpoints); number++ {
		nodes.restart(number)
	}
	work.awaitWrites(5)
	t.Log("all nodes are restarted:", work.summary())
	work.finish()
}

// proxiedNodes are the nodes of the page with kubeadm's certificates. They reach one another through a proxy.
type proxiedNodes struct {
	shell
	proxy      *proxy.Proxy
	advertised []string

	mu        sync.Mutex
	processes map[int]*subprocess.Process // by the number of the node, from 1
}

func startProxiedNodes(s shell) *proxiedNodes {
	n := &proxiedNodes{shell: s, proxy: proxy.New(len(endpoints), rand.New(rand.NewPCG(1, 1))),
		processes: map[int]*subprocess.Process{}}
	s.Cleanup(n.proxy.Close)
	const keepFlags = `nodes() { echo "$@" >flags; }` + "\n"
	s.run(loneKubeadm + nodesFunction(s.T) + keepFlags + pageBlock(s.T, "kubeadm", 0))
	for i := range endpoints {
		address, err := n.proxy.ServeLoopback(i+1, fmt.Sprint("127.0.0.1:740", i+1), n.processOf)
		check(s.T, err)
		n.advertised = append(n.advertised, address)
	}
	for i := range endpoints {
		n.startNode(i + 1)
	}
	s.run(onPageNodes + "status --wait --timeout 1m")
	return n
}

func (n *proxiedNodes) processOf(number int) int {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.processes[number] == nil {
		return 0
	}
	return n.processes[number].ID()
}

func (n *proxiedNodes) startNode(number int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.processes[number] = n.start(fmt.Sprintf("n%d.log", number), fmt.Sprintf(`exec kiloraft start --certs-dir certs \
		--store n%[1]d --listen 127.0.0.1:740%[1]d --advertise %[2]s --http= --join %[3]s \
		--listen-client-urls https://%[4]s --advertise-client-urls https://%[4]s $(<flags)`,
		number, n.advertised[number-1], strings.Join(n.advertised, ","), endpoints[number-1]))
}

// restart returns as soon as the node is ready again.
func (n *proxiedNodes) restart(number int) {
	n.Helper()
	check(n.T, n.processes[number].Stop(syscall.SIGTERM, patience))
	n.startNode(number)
	n.awaitOutput("readiness", fmt.Sprintf("curl -fsS --cacert %s.crt --cert %[2]s.crt --key %[2]s.key https://%s/readyz",
		kubeadmCA, kubeadmClient, endpoints[number-1]))
}

// configMapWork creates one config map after the other, and has one watch of them.
type configMapWork struct {
	apiServer
	writer, watch *subprocess.Process
	cacheStarts   string // see startsOfCaches
	summarized    int    // writes
}

const defaultConfigMaps = namespaces + "/default/configmaps"

func (s apiServer) startWork(curlFlags ...string) *configMapWork {
	s.Helper()
	w := &configMapWork{apiServer: s, cacheStarts: s.startsOfCaches()}
	w.watch = s.start("watch.log", "exec "+defaultConfigMaps+"?watch=true --no-buffer -m 900")
	create := defaultConfigMaps + " " + strings.Join(curlFlags, " ")
	w.writer = s.start("writer.log", `for ((i = 1; ; i++)); do
		[ ! -e enough ] || exit 0
		`+create+` -d '{"metadata":{"name":"map-'$i'"}}' -o /dev/null -w '%{http_code} %{time_total}\n'
		sleep 0.2
	done`)
	return w
}

// startsOfCaches returns how often each of the server's caches has listed its objects. It does so again if its watch ends.
func (s apiServer) startsOfCaches() string {
	s.Helper()
	return s.run(callAPIServer + "/metrics | grep ^apiserver_watch_cache_initializations_total")
}

var (
	createdAfter = regexp.MustCompile(`(?m)^201 (\S+)\n`)
	addedMap     = regexp.MustCompile(`"ADDED".*?"name":"map-(\d+)"`)
)

// submatches returns the first group of each match.
func submatches(pattern *regexp.Regexp, text string) (list []string) {
	for _, m := range pattern.FindAllStringSubmatch(text, -1) {
		list = append(list, m[1])
	}
	return list
}

// writes returns the seconds that each successful write has taken.
func (w *configMapWork) writes() (seconds []float64) {
	for _, text := range submatches(createdAfter, w.writer.Log()) {
		took, err := strconv.ParseFloat(text, 64)
		check(w.T, err)
		seconds = append(seconds, took)
	}
	return seconds
}

// awaitWrites returns when some more writes have succeeded, and the watch has them.
func (w *configMapWork) awaitWrites(more int) {
	w.Helper()
	count := len(w.writes()) + more
	w.await("writes and their events", func() error {
		if !w.writer.Running() {
			w.Fatalf("a write has failed: %s", subprocess.LastLines(w.writer.Log(), 3))
		}
		return w.eventsOf(count)
	})
}

// eventsOf returns an error if the watch lacks some of the first writes.
func (w *configMapWork) eventsOf(writes int) error {
	w.Helper()
	if !w.watch.Running() {
		w.Fatalf("the watch has ended: %s", subprocess.LastLines(w.watch.Log(), 1))
	}
	events := submatches(addedMap, w.watch.Log())
	for i, number := range events {
		if number != fmt.Sprint(i+1) {
			w.Fatalf("event %d is that of write %s", i+1, number)
		}
	}
	if len(events) < writes {
		return fmt.Errorf("the watch has %d of %d events", len(events), writes)
	}
	return nil
}

// summary describes the writes since the last call.
func (w *configMapWork) summary() string {
	writes := w.writes()[w.summarized:]
	w.summarized += len(writes)
	return fmt.Sprintf("%d writes, the slowest took %.1f s", len(writes), slices.Max(writes))
}

// finish stops the writer. The watch and a list must have all writes, and no cache may have lost its own watch.
func (w *configMapWork) finish() {
	w.Helper()
	w.write("enough", "")
	if !w.writer.EndsWithin(patience) || w.writer.Wait() != nil {
		w.Fatalf("a write has failed: %s", subprocess.LastLines(w.writer.Log(), 3))
	}
	writes := len(w.writes())
	w.await("the last events", func() error { return w.eventsOf(writes) })
	if listed := len(w.list("default", "configmaps").Items); listed != writes {
		w.Errorf("a list has %d of %d config maps", listed, writes)
	}
	if now := w.startsOfCaches(); now != w.cacheStarts {
		w.Errorf("caches have begun again. Before:\n%s\nNow:\n%s", w.cacheStarts, now)
	}
}
