package apps

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/test/internal/subprocess"
)

const installingPage = "../../../docs/operating/installing.md"

// inRoot returns a script that runs another one in the test's copy of a fresh Debian.
func inRoot(script string) string {
	return "exec env -i PATH=/usr/sbin:/usr/bin LANG=C.UTF-8 unshare --root root --mount-proc bash -eo pipefail -c " +
		shellQuote(script)
}

func newRoot(t *testing.T) shell {
	s := newShell(t)
	s.run("cp -a " + shellQuote(os.Getenv("DEBIAN_ROOT")) + " root; mount --bind root root")
	s.Cleanup(func() { s.run("umount --lazy root") })
	return s
}

// startUnit runs the command of the installed unit, as its user and with its variables.
func startUnit(s shell) *subprocess.Process {
	unit := strings.ReplaceAll(readFile(s.T, s.path("root/usr/lib/systemd/system/kiloraft.service")), "\\\n", "")
	setting := func(name string) string {
		return regexp.MustCompile("(?m)^" + name + "=(.*)$").FindStringSubmatch(unit)[1]
	}
	return s.start("unit.log", inRoot("set -a; . "+setting("EnvironmentFile")+"\nexec setpriv --init-groups --reuid "+
		setting("User")+" --regid "+setting("User")+" "+setting("ExecStart")))
}

// testPackage takes a package through its life, with the commands of its package manager.
func testPackage(s shell, install, upgrade, remove string) {
	const get, enabled = "kiloraft kv get hello --certs-dir ops", "/etc/systemd/system/*.wants/kiloraft.service"
	s.expect(inRoot(install), "systemctl enable --now kiloraft")
	if findings := s.run(inRoot("systemd-analyze verify kiloraft.service kiloraft-backup.service")); findings != "" {
		s.Fatal(findings)
	}
	s.expect(inRoot("stat -c %a /etc/default/kiloraft-backup; man kiloraft-kv-put"), "600", "--endpoints ADDRESSES")
	s.expect(inRoot(". /usr/share/bash-completion/completions/kiloraft; complete -p"), "kiloraft")
	s.expect(inRoot("cat /etc/needrestart/conf.d/kiloraft.conf"), "override_rc")

	before, after, _ := strings.Cut(blockOf(s.T, installingPage, "Packages", 1), "systemctl enable --now kiloraft\n")
	s.run(inRoot(before + "systemctl enable kiloraft"))
	node := startUnit(s)
	s.run(inRoot(after))
	s.expect(inRoot(upgrade+"; test -L "+enabled), "one machine at a time")
	s.terminate(node)
	node = startUnit(s)
	s.awaitOutput("the upgraded node", inRoot(get), "world")
	s.terminate(node)

	s.run(inRoot("cp /etc/default/kiloraft variables; " + remove + "; test ! -e /usr/bin/kiloraft -a ! -L " + enabled))
	s.run(inRoot(install + "; cp variables /etc/default/kiloraft"))
	startUnit(s)
	s.awaitOutput("the node that was installed again", inRoot(get), "world")
	s.awaitOutput("a clean doctor", inRoot("kiloraft doctor --certs-dir ops"), "no problems")
}

func TestDeb(t *testing.T) {
	s := newRoot(t)
	s.run("cp " + released(t, "*_ARCH.deb") + " root/this.deb")
	s.run(inRoot(`dpkg-deb -R this.deb next; sed -i 's/^Version: .*/&.1/' next/DEBIAN/control; dpkg-deb -Znone -b next`))
	testPackage(s, "dpkg -i this.deb", "dpkg -i next.deb", "dpkg --remove kiloraft; dpkg --purge kiloraft")
	s.expect(inRoot("zcat /usr/share/doc/kiloraft/changelog.gz"), "# Changelog")
}

// TestRPM uses Debian's rpm, whose database does not know the package with useradd.
func TestRPM(t *testing.T) {
	s := newRoot(t)
	s.run("cp " + released(t, "*."+strings.TrimSpace(s.run("uname -m"))+".rpm") + " root/this.rpm")
	testPackage(s, "rpm -i --nodeps this.rpm", "rpm --reinstall --nodeps this.rpm", "rpm -e kiloraft")
	s.expect(inRoot("rpm --query --docfiles kiloraft"), "/usr/share/doc/kiloraft/CHANGELOG.md")
}

func TestArchive(t *testing.T) {
	s := newShell(t)
	s.run("cd " + released(t, ".") + "; sha256sum --check SHA256SUMS")
	s.run("mkdir local; tar xzf " + released(t, "*-linux-ARCH.tar.gz") + " -C local --strip-components 1")
	s.expect("local/bin/kiloraft version", s.run("kiloraft version"))
	s.expect("zcat local/share/man/man1/kiloraft-backup-run.1.gz", ".SH EXAMPLES", `\fB\-\-once\fR`)
	s.expect("cat local/share/doc/kiloraft/copyright", "Go: LICENSE", "kiloraft: LICENSE", "uplot/LICENSE",
		"cockroachdb/pebble/v2 v", "NOTICE")
	s.expect("cat local/share/doc/kiloraft/CHANGELOG.md", "# Changelog")
}
