package apps

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/kiloraft/kiloraft/test/internal/subprocess"
)

func TestPatroni(t *testing.T) {
	reportVersion(t, "patroni --version")
	onBothClusters(t, func(c cluster) { failOver(c, c.settings("Patroni")) })
	// Without use_proxies Patroni calls the URLs of MemberList, which must be those that accept its certificate.
	t.Run("certificate", func(t *testing.T) {
		c := startWithCertificates(t, "app")
		if !isControl() { // etcd's JSON gateway knows no users by certificate
			root := c.connectAs("app", "ca")
			c.addRole(root, "app", onPrefix(readWrite, "/service/"))
			c.addUser(root, user{name: "app", role: "app"})
			c.addUser(root, user{name: "root", role: "root"})
			c.must(root.AuthEnable(c.ctx()))
		}
		failOver(c, c.settings("Patroni")+pageBlock(t, "Patroni", 1))
	})
}

// failOver kills the primary, so that its standby has to wait for the end of the leader's lease. A node dies at the same time.
func failOver(c cluster, settings string) {
	first := startPatroni(c, 1, settings)
	first.awaitRole("primary")
	c.run(first.sql("create table t as select 'replicated' as c"))
	second := startPatroni(c, 2, settings)
	second.awaitRole("replica")
	c.awaitOutput("the table", second.sql("select c from t"), "replicated")

	first.crash()
	if _, err := c.try(first.sql("select 1")); err == nil {
		c.Fatal("the primary's PostgreSQL has survived")
	}
	c.killFirstNode()
	second.awaitRole("primary")
	c.run(second.sql("insert into t values ('after the failover')"))
}

// patroniMember is the rest of a member's settings. A TTL of 20 s is the least that Patroni accepts.
const patroniMember = `
scope: example
name: member%[1]d
restapi: {listen: "127.0.0.1:800%[1]d", connect_address: "127.0.0.1:800%[1]d"}
watchdog: {mode: "off"}
bootstrap:
  dcs: {ttl: 20, loop_wait: 3, retry_timeout: 7}
  initdb: [no-sync, {auth: trust}]
postgresql:
  listen: 127.0.0.1:543%[1]d
  connect_address: 127.0.0.1:543%[1]d
  data_dir: %[2]s
  parameters: {unix_socket_directories: "", fsync: "off"}
  authentication:
    superuser: {username: postgres}
    replication: {username: standby}
`

type patroni struct {
	cluster
	id      int
	dataDir string
	process *subprocess.Process
}

func startPatroni(c cluster, id int, settings string) *patroni {
	name := fmt.Sprint("patroni", id)
	p := &patroni{cluster: c, id: id, dataDir: c.path(name)}
	c.write(name+".yml", settings+fmt.Sprintf(patroniMember, id, p.dataDir))
	// PostgreSQL refuses to run as root, which the tests are in their user namespace.
	p.process = c.start(name+".log", "exec unshare --map-user=65534 --map-group=65534 patroni "+name+".yml")
	c.Cleanup(p.crash)
	return p
}

func (p *patroni) awaitRole(role string) {
	p.Helper()
	p.awaitOutput("a "+role, fmt.Sprintf("curl -fsS http://127.0.0.1:800%d/%s", p.id, role))
}

func (p *patroni) sql(statement string) string {
	return fmt.Sprintf("psql -h 127.0.0.1 -p 543%d -U postgres -c %q", p.id, statement)
}

// crash kills Patroni and its PostgreSQL, which is in the process group of a launcher.
func (p *patroni) crash() {
	p.kill(p.process.ID())
	text, _ := os.ReadFile(p.dataDir + "/postmaster.pid")
	line, _, _ := strings.Cut(string(text), "\n")
	if postmaster, err := strconv.Atoi(line); err == nil && postmaster > 1 {
		if group, err := syscall.Getpgid(postmaster); err == nil {
			p.kill(group)
		}
	}
}
