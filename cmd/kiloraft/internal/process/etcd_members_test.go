//go:build unix

package process

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
	"github.com/kiloraft/kiloraft/etcd/datadir"
	"github.com/kiloraft/kiloraft/server"
	"github.com/kiloraft/kiloraft/storage"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

// members run `kiloraft etcd` in the test's process.
type members struct {
	t          *testing.T
	root       string
	peerURLs   []string
	clientURLs []string // of those that start
	flags      []string
	password   string // of root; "": authentication is off
	where      string // for failures

	token string
	stop  func()
	logs  []string // after stop
}

func newMembers(t *testing.T, count int) *members {
	t.Setenv("TMPDIR", os.TempDir()) // a member sets it
	m := &members{t: t, root: t.TempDir(), stop: func() {}, logs: make([]string, count)}
	for range count {
		m.peerURLs = append(m.peerURLs, "http://"+porttest.Reserve(t))
		m.clientURLs = append(m.clientURLs, "http://"+porttest.Reserve(t))
	}
	return m
}

func (m *members) dir(i int) datadir.Dir {
	return datadir.Dir(filepath.Join(m.root, fmt.Sprint("m", i)))
}

func (m *members) check(errs ...error) {
	m.t.Helper()
	if err := errors.Join(errs...); err != nil {
		m.stop()
		m.t.Fatalf("%s: %v\n%s", m.where, err, strings.Join(m.logs, "\n"))
	}
}

func (m *members) commandLine(i int) []string {
	var list []string
	for j, url := range m.peerURLs {
		list = append(list, fmt.Sprintf("m%d=%s", j, url))
	}
	return append([]string{"etcd", "--name", fmt.Sprint("m", i), "--data-dir", string(m.dir(i)), "--memory", "64MiB",
		"--listen-client-urls", m.clientURLs[i], "--advertise-client-urls", m.clientURLs[i],
		"--listen-peer-urls", m.peerURLs[i], "--initial-advertise-peer-urls", m.peerURLs[i],
		"--initial-cluster", strings.Join(list, ",")}, m.flags...)
}

// start returns when all are ready, and are the only members.
func (m *members) start() {
	ctx, cancel := context.WithTimeout(m.t.Context(), 2*time.Minute)
	var running sync.WaitGroup
	m.stop = func() { cancel(); running.Wait() }
	outcomes := make(chan error, 2*len(m.clientURLs))
	command := clitest.Command{Commands: withServer(func(ctx context.Context, c server.Config) error {
		ready := c.Ready
		c.Ready = func(id storage.Identity) { ready(id); outcomes <- nil }
		return server.Run(ctx, c)
	})}
	for i := range m.clientURLs {
		running.Go(func() {
			m.logs[i] = command.RunContext(m.t, ctx, m.commandLine(i)...).Stderr
			outcomes <- fmt.Errorf("member %d has ended", i)
		})
	}
	for range m.clientURLs {
		m.check(<-outcomes)
	}
	m.token = ""
	if m.password != "" {
		m.token = m.call(0, "auth/authenticate", fields{"name": "root", "password": m.password}).Token
	}
	listed := m.call(0, "cluster/member/list", fields{"linearizable": true}).Members
	if len(listed) != len(m.clientURLs) {
		m.check(fmt.Errorf("the members are %v", listed))
	}
}

type fields map[string]any

type answer struct {
	Token, Count, GrantedTTL string
	Members                  []fields
}

func (m *members) call(i int, path string, request fields) (a answer) {
	body, _ := json.Marshal(request)
	q, err := http.NewRequest(http.MethodPost, m.clientURLs[i]+"/v3/"+path, bytes.NewReader(body))
	m.check(err)
	if m.token != "" {
		q.Header.Set("Authorization", m.token)
	}
	r, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(q)
	m.check(err)
	defer r.Body.Close()
	if body, err = io.ReadAll(r.Body); r.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", path, body)
	}
	m.check(err, json.Unmarshal(body, &a))
	return a
}

func (m *members) put(key string) { m.call(0, "kv/put", fields{"key": []byte(key)}) }

func (m *members) expect(key string) {
	for i := range m.clientURLs {
		if m.call(i, "kv/range", fields{"key": []byte(key)}).Count != "1" {
			m.check(fmt.Errorf("member %d lacks the key %q", i, key))
		}
	}
}
