package apps

import (
	"fmt"
	"strings"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"github.com/kiloraft/kiloraft/test/internal/subprocess"
)

const lockTTLSeconds = 30

// oldEtcdctl defines a variable. Other suites put a newer etcdctl at the head of PATH.
const oldEtcdctl = `for old in $(type -aP etcdctl) no-etcdctl-3.4; do
	[[ $($old version) != *"version: 3.4."* ]] || break
done
`

// crossedLocks are two locks of clients with a password. The Go client holds one and etcdctl 3.4 the other, and each
// waits for the other's.
type crossedLocks struct {
	shell
	session        *concurrency.Session
	held           *concurrency.Mutex
	acquired       chan error
	holder, waiter *subprocess.Process
}

func (m *move) takeLocks() crossedLocks {
	startEtcdctl := func(name string) *subprocess.Process {
		return m.start("lock-"+name+".log", oldEtcdctl+fmt.Sprintf(`exec $old --endpoints https://%s --dial-timeout 30s \
			--cacert ca.crt --cert nobody.crt --key nobody.key --user app:secret lock --ttl %d /locks/%s`,
			balancerAddress, lockTTLSeconds, name))
	}
	client := m.connectTo(balancerAddress, "nobody", clientv3.Config{Username: "app", Password: "secret"})
	session, err := concurrency.NewSession(client, concurrency.WithTTL(lockTTLSeconds))
	check(m.T, err)
	l := crossedLocks{shell: m.shell, session: session, held: concurrency.NewMutex(session, "/locks/go"),
		acquired: make(chan error, 1), holder: startEtcdctl("etcdctl")}
	check(m.T, l.held.Lock(m.ctx()))
	m.must(l.holder.AwaitLog(patience, "/locks/etcdctl/"))

	l.waiter = startEtcdctl("go")
	go func() { l.acquired <- concurrency.NewMutex(session, "/locks/etcdctl").Lock(m.Context()) }()
	m.await("the waiters", l.checkKeys)
	return l
}

func (l crossedLocks) checkKeys() error {
	keys, err := l.session.Client().Get(l.ctx(), "/locks/", clientv3.WithPrefix())
	if err == nil && keys.Count != 4 {
		err = fmt.Errorf("two holders and two waiters have the keys %v", keys.Kvs)
	}
	return err
}

// expectKept waits until a lease without renewals would have ended. Then each lock must pass to its waiter.
func (l crossedLocks) expectKept() {
	select {
	case <-l.session.Done():
		l.Fatal("the Go client has lost its lease")
	case err := <-l.acquired:
		l.Fatalf("the Go client waits no more: %v", err)
	case <-l.holder.Ended():
		l.Fatalf("etcdctl has lost its lock: %s", l.holder.Log())
	case <-l.waiter.Ended():
		l.Fatalf("etcdctl waits no more: %s", l.waiter.Log())
	case <-time.After((lockTTLSeconds + 5) * time.Second):
	}
	check(l.T, l.checkKeys())
	if strings.Contains(l.waiter.Log(), "/locks/go/") {
		l.Fatal("a lock has two holders")
	}
	check(l.T, l.held.Unlock(l.ctx()))
	l.must(l.waiter.AwaitLog(patience, "/locks/go/"))
	check(l.T, l.holder.Stop(syscall.SIGINT, patience))
	select {
	case err := <-l.acquired:
		check(l.T, err)
	case <-time.After(patience):
		l.Fatal("the Go client does not get the lock that etcdctl has released")
	}
}
