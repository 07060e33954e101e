package join

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/node/internal/storetest"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// TestDecideInitialization checks what a node with an empty store does after it has asked the other
// addresses of --join. Node a:1 decides; "empty" stands for a node that waits like this one.
func TestDecideInitialization(t *testing.T) {
	const self, token = "a:1", 7
	empty := func(token uint64, addresses ...string) introduced {
		return introduced{Introduction: Introduction{Token: token, Addresses: addresses}}
	}
	member := func(cluster byte) introduced {
		return introduced{Introduction: Introduction{Cluster: shard.ClusterID{cluster}, Node: 3}}
	}
	silent := introduced{err: errors.New("connection refused")}
	three := []string{"a:1", "b:1", "c:1"}
	for _, c := range []struct {
		name      string
		addresses []string
		answers   map[string]introduced
		want      string // "found", "join b:1,c:1", or a part of what it waits for or of the error
		init      string // a part of the reason why `kiloraft init` is refused; "": it founds
	}{
		{"alone", []string{self}, nil, "kiloraft init --endpoints a:1", ""},
		{"three empty nodes with one list", three, map[string]introduced{"b:1": empty(8, three...), "c:1": empty(9, three...)}, "found", "automatically"},
		{"one of three is silent", three, map[string]introduced{"b:1": empty(8, three...), "c:1": silent}, "a response from c:1", "may have a cluster"},
		{"one of three has another list", three, map[string]introduced{"b:1": empty(8, three...), "c:1": empty(9, "c:1", "d:1", "e:1")}, "lists differ", "lists differ"},
		{"one of three has a cluster", three, map[string]introduced{"b:1": empty(8, three...), "c:1": member(1)}, "join c:1", "belongs to cluster"},
		{"one has a cluster, one is silent", three, map[string]introduced{"b:1": silent, "c:1": member(1)}, "join c:1", "belongs to cluster"},
		{"two have the same cluster", three, map[string]introduced{"b:1": member(1), "c:1": member(1)}, "join b:1,c:1", "belongs to cluster"},
		{"two have different clusters", three, map[string]introduced{"b:1": member(1), "c:1": member(2)}, "two clusters", "two clusters"},
		{"two nodes", three[:2], map[string]introduced{"b:1": empty(8, three[:2]...)}, "kiloraft init", ""},
		{"the other of two nodes does not know this one", three[:2], map[string]introduced{"b:1": empty(8, "b:1")}, "if there is none yet", "against one of those addresses"},
		{"the other of two nodes is silent", three[:2], map[string]introduced{"b:1": silent}, "b:1", "may have a cluster"},
		{"another name of this node", []string{self, "localhost:1"}, map[string]introduced{"localhost:1": empty(token, self, "localhost:1")}, "kiloraft init", ""},
		{"three names of this node", []string{self, "b:1", "c:1"}, map[string]introduced{"b:1": empty(token, three...), "c:1": empty(token, three...)}, "lead to the same node", ""},
		{"two names of another node", three, map[string]introduced{"b:1": empty(8, three...), "c:1": empty(8, three...)}, "lead to the same node", ""},
		{"the certificate is refused", three, map[string]introduced{"b:1": {err: &shard.DeniedError{Reason: "it has expired"}}, "c:1": silent}, "it has expired", "it has expired"},
		{"the certificate of one is refused, and another one has a cluster", three, map[string]introduced{"b:1": {err: &shard.DeniedError{Reason: "it has expired"}}, "c:1": member(1)}, "join c:1", "belongs to cluster"},
	} {
		d := decideInitialization(self, token, c.addresses, c.answers)
		got := d.waitsFor
		switch {
		case d.err != nil:
			got = d.err.Error()
		case d.found:
			got = "found"
		case len(d.members) > 0:
			got = "join " + strings.Join(d.members, ",")
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
		if !strings.Contains(d.initRefusal, c.init) || c.init == "" && d.initRefusal != "" {
			t.Errorf("%s: `kiloraft init` is refused with %q, want %q", c.name, d.initRefusal, c.init)
		}
	}
	// Only the lowest address founds a cluster, also by `kiloraft init`.
	two := three[:2]
	if d := decideInitialization("b:1", token, two, map[string]introduced{"a:1": empty(8, two...)}); !strings.Contains(d.waitsFor, "init --endpoints a:1") || !strings.Contains(d.initRefusal, d.waitsFor) {
		t.Errorf("the second of two: %+v", d)
	}
	if d := decideInitialization("b:1", token, three, map[string]introduced{"a:1": empty(8, three...), "c:1": empty(9, three...)}); d.found || !strings.Contains(d.waitsFor, "a:1 to bootstrap") {
		t.Errorf("the second of three: %+v", d)
	}
}

// introductions passes each question of an Initializer to the test, which answers it. Joins succeed.
type introductions chan func(Introduction, error)

func (c introductions) Introduce(_ string, _ time.Duration, done func(Introduction, error)) {
	c <- done
}

func (c introductions) Join(_, _ string, _ uint64, _ time.Duration, done func(Membership, error)) {
	done(Membership{Cluster: shard.ClusterID{7}, Node: 2, Minimum: clusterversion.Newest,
		Active: clusterversion.Newest}, nil)
}

// TestInitIsNotAnsweredByOldNews: when somebody runs `kiloraft init` the other node has just got a
// cluster, and its answer from before that is still on its way. So nothing is founded here. Later
// requests are answered, too.
func TestInitIsNotAnsweredByOldNews(t *testing.T) {
	e, env := storetest.Open(t)
	asked, got := make(introductions, 1), make(chan storage.Identity, 1)
	i := NewInitializer(InitializerConfig{Env: env, Engine: e, Peers: asked, Advertise: "a:1", Join: []string{"b:1"},
		Logger: slog.New(slog.DiscardHandler), Done: func(id storage.Identity, err error) { got <- id }})
	refused := make(chan error, 2)
	request := func() { i.Init(1, func(_ storage.Identity, err error) { refused <- err }) }
	answerBefore := <-asked
	request()
	answerBefore(Introduction{Token: 8, Addresses: []string{"a:1", "b:1"}, Newest: clusterversion.Newest}, nil)
	select {
	case answer := <-asked:
		answer(Introduction{Cluster: shard.ClusterID{7}, Node: 1, Newest: clusterversion.Newest}, nil)
	case <-refused:
		t.Fatal("`kiloraft init` did not ask again")
	}
	if err := <-refused; err == nil || !strings.Contains(err.Error(), "belongs to cluster") {
		t.Errorf("`kiloraft init`: %v", err)
	}
	if id := <-got; id.Node != 2 {
		t.Errorf("the node is %+v", id)
	}
	request()
	select {
	case err := <-refused:
		if err == nil {
			t.Error("a second cluster was founded")
		}
	case <-time.After(20 * time.Second):
		t.Error("`kiloraft init` gets no answer from a node that has just joined")
	}
}

func TestListWithAnOldNodeFoundsNothing(t *testing.T) {
	e, env := storetest.Open(t)
	asked, ended, list := make(introductions, 2), make(chan error, 1), []string{"a:1", "b:1", "c:1"}
	NewInitializer(InitializerConfig{Env: env, Engine: e, Peers: asked, Advertise: "a:1", Join: list,
		Logger: slog.New(slog.DiscardHandler), Done: func(_ storage.Identity, err error) { ended <- err }})
	for token := range uint64(2) {
		(<-asked)(Introduction{Token: 8 + token, Addresses: list, Newest: clusterversion.Oldest - 1}, nil)
	}
	select {
	case err := <-ended:
		if err == nil || !strings.Contains(err.Error(), "start all nodes with the same binary") {
			t.Errorf("the start ends with %v", err)
		}
	case <-asked:
		t.Error("the node asks again")
	}
}
