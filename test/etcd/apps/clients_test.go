package apps

import (
	"strings"
	"testing"
)

// Debian's libraries are for this Python, and not for another one in PATH.
const python = "/usr/bin/python3"

// runWithLibrary runs a program that consists of the page's lines, which create a client, and a file of testdata.
func runWithLibrary(c cluster, interpreter, heading, file string) {
	c.Helper()
	c.write(file, c.settings(heading)+readFile(c.T, "testdata/"+file))
	if !c.users {
		file += " root" // also the calls that only root may make
	}
	c.expect(interpreter+" "+file, "done")
}

func TestEtcd3gw(t *testing.T) {
	reportVersion(t, python+` -c 'from importlib.metadata import version; print(version("etcd3gw"))'`)
	onBothClusters(t, func(c cluster) { runWithLibrary(c, python, "etcd3gw", "use_etcd3gw.py") })
}

func TestPythonEtcd3(t *testing.T) {
	reportVersion(t, python+` -c 'import etcd3; print(etcd3.__version__)'`)
	onBothClusters(t, func(c cluster) { runWithLibrary(c, python, "python-etcd3", "use_etcd3.py") })
}

func TestNodeEtcd3(t *testing.T) {
	newShell(t).run(`node -e 'assert(parseInt(process.versions.node) >= 26, "install Node.js 26 or later")'`)
	reportVersion(t, `node -p 'require("etcd3/package.json").version'`)
	onBothClusters(t, func(c cluster) {
		c.shortenTokens()
		runWithLibrary(c, "node", "etcd3 for Node.js", "use_etcd3.js")
	})
}

func TestCurl(t *testing.T) {
	reportVersion(t, "curl --version")
	onBothClusters(t, func(c cluster) {
		// curl's progress meter would come between the answers.
		c.write(".curlrc", "no-progress-meter\nmax-time 30\n")
		script := c.settings("curl and probes")
		c.expect(script, `"etcdserver":"3.7.`, `"health":"true"`, "ok\nok\n", "\netcd_server_has_leader 1", `"value":"d29ybGQ="`)
		if c.users {
			c.expectFailure(withoutUser(script), "returned error: 4")
		}
	})
}

// TestEtcdctl uses etcdctl 3.4. Like all of etcd's Go clients up to 3.5.7, it has no TLS 1.3.
func TestEtcdctl(t *testing.T) {
	reportVersion(t, "etcdctl version")
	onBothClusters(t, func(c cluster) {
		c.expect(c.settings("etcdctl"), "OK")
		useKeys(c.shell, etcdctlEnvironment(c))
		maintain(c)
	})
	t.Run("enable-insecure", func(t *testing.T) { enableAndDisable(startInsecure(t)) })
	t.Run("enable-plaintext", func(t *testing.T) { enableAndDisable(startPlaintext(t)) })
}

// etcdctlEnvironment returns the lines of the page that set etcdctl's variables.
func etcdctlEnvironment(c cluster) string {
	environment, _, _ := strings.Cut(c.settings("etcdctl"), "\netcdctl ")
	return environment + "\nexport ETCDCTL_DIAL_TIMEOUT=30s ETCDCTL_COMMAND_TIMEOUT=30s\n"
}

func useKeys(s shell, environment string) {
	etcdctl := environment + "etcdctl "
	revision := strings.TrimSpace(s.run(etcdctl + `put app/key old -w fields | sed -n 's/^"Revision" : //p'`))
	watch := s.start("watch.log", etcdctl+"watch --prefix app/ --rev "+revision)
	s.write("txn", "value(\"app/key\") = \"old\"\n\nput app/key new\n\n\n")
	s.expect(etcdctl+"txn <txn", "SUCCESS")
	s.expect(etcdctl+"txn <txn", "FAILURE")
	s.expect(etcdctl+"get app/key --rev "+revision, "old")
	s.expect(etcdctl+"get --prefix app/ --keys-only --sort-by MODIFY --order DESCEND", "app/key\n\napp/hello")
	s.must(watch.AwaitLog(patience, "new"))

	lease := strings.Fields(s.run(etcdctl + "lease grant 10"))[1]
	s.run(etcdctl + "put app/leased value --lease " + lease)
	s.expect(etcdctl+"lease keep-alive --once "+lease, "keepalived")
	s.expect(etcdctl+"lease timetolive --keys "+lease, "app/leased")
	s.expect(etcdctl+"lock app/lock echo locked", "locked")
	s.must(s.start("elect.log", etcdctl+"elect app/election winner").AwaitLog(patience, "winner"))
	s.awaitOutput("the end of the lease", "cat watch.log", "DELETE\napp/leased")
	s.expect(etcdctl+"del --prefix app/k", "1")
}

func maintain(c cluster) {
	s, environment := c.shell, strings.Replace(etcdctlEnvironment(c), "app:secret", "root:"+rootPassword, 1)
	members := " --cluster"
	if c.users {
		members = "" // with --cluster this version lists the members without logging in
	}
	etcdctl := environment + "etcdctl "
	lease := strings.Fields(s.run(etcdctl + "lease grant 600"))[1]
	s.expect(etcdctl+"lease list", lease)
	s.expect(etcdctl+"member list", append(endpoints, "started")...)
	s.expect(etcdctl+"endpoint health"+members, append(endpoints, "is healthy")...)
	s.expect(etcdctl+"endpoint status"+members, append(endpoints, "true")...)
	s.expect(etcdctl+"endpoint hashkv", endpoints...)
	s.run(etcdctl + "alarm list")
	s.expect(etcdctl+"defrag", "Finished")
	s.expect(environment+"ETCDCTL_ENDPOINTS=${ETCDCTL_ENDPOINTS%%,*} etcdctl snapshot save snapshot.db", "saved")
	s.run(etcdctl + "snapshot status snapshot.db")
}

// enableAndDisable follows etcd's own instructions for authentication.
func enableAndDisable(c cluster) {
	etcdctl := etcdctlEnvironment(c) + "etcdctl "
	root, reader := etcdctl+"--user root:secret ", etcdctl+"--user reader:secret "
	c.run(reader + "get public/key") // without authentication, a password is ignored
	for _, command := range []string{
		"user add root:secret", "user grant-role root root",
		"role add public", "role grant-permission public read public/ --prefix", "user add reader:secret", "user grant-role reader public",
		"auth enable",
	} {
		c.run(etcdctl + command)
	}
	c.run(root + "put public/key value")
	c.expect(reader+"get public/key", "value")
	c.expectFailure(reader+"put public/key other", "permission denied")
	c.expectFailure(etcdctl+"--user reader:wrong get public/key", "authentication failed")
	c.expectFailure(etcdctl+"get public/key", "user name is empty")
	c.run(root + "auth disable")
	c.run(etcdctl + "user delete root")
	c.expect(etcdctl+"get public/key", "value")
}
