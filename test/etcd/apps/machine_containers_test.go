package apps

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// pushedImages returns the names to which the manual pushes Kiloraft's own image, and the one that replaces etcd's.
func pushedImages(t *testing.T) (own, etcd string) {
	names := regexp.MustCompile(`docker://(\S+)`).FindAllStringSubmatch(blockOf(t, installingPage, "Images", 0), 2)
	return names[0][1], names[1][1]
}

// TestMachineContainers gives both images to a registry, to containerd and to Docker.
func TestMachineContainers(t *testing.T) {
	g := bootGuest(t, "")
	own, etcd := pushedImages(t)
	g.pushImages()
	packages, _ := filepath.Glob(projectPath(t, "bin/release/*.deb"))
	for _, name := range packages {
		architecture := strings.TrimSuffix(name[strings.LastIndex(name, "_")+1:], ".deb")
		for _, image := range []string{own, etcd} {
			g.expect("skopeo --override-arch "+architecture+" inspect -f {{.Architecture}} docker://"+image, architecture)
		}
	}

	g.run("systemctl start containerd; install -d -o 1000 /srv/own /srv/etcd")
	for _, c := range []struct{ name, image, volume, command, client string }{
		{"own", own, "/data", "/kiloraft start --insecure --init-alone --store /data/store", "kiloraft kv"},
		{"etcd", etcd, "/var/lib/etcd", "", "etcdctl"},
	} {
		client := "ctr tasks exec --exec-id client " + c.name + " " + c.client
		g.run("ctr images pull " + c.image + " >/dev/null")
		g.run("ctr run -d --log-uri file:///root/ctr.log --read-only --mount type=bind,options=rbind,src=/srv/" + c.name +
			",dst=" + c.volume + " " + c.image + " " + c.name + " " + c.command)
		g.awaitOutput("the container", client+" put hello world")
		g.run("ctr tasks rm --force " + c.name + "; ctr tasks start -d --log-uri file:///root/ctr.log " + c.name)
		g.awaitOutput("the container after a kill", client+" get hello", "world")
		g.run("ctr tasks rm --force " + c.name)
	}

	g.run("systemctl start docker")
	g.follow(installingPage, "Trying Kiloraft in Docker", 0)
	g.awaitOutput("the store", "curl -fsS 127.0.0.1:2379/readyz")
	g.follow(installingPage, "Trying Kiloraft in Docker", 1, "world")
	g.expect("curl -fsS 127.0.0.1:2379/console/", "Kiloraft")
	g.expect("docker stop kiloraft; docker inspect -f code={{.State.ExitCode}} kiloraft; docker rm kiloraft", "code=0")
	g.follow(installingPage, "Trying Kiloraft in Docker", 0)
	g.awaitOutput("the key in the volume", "etcdctl get hello", "world")
	g.run("docker rm -f kiloraft")

	g.run(`cat >docker-compose.yml <<END
services:
  etcd:
    image: ` + etcd + `
    command: etcd --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls http://etcd:2379
    ports: ["127.0.0.1:2379:2379"]
    healthcheck: {test: [CMD, etcdctl, endpoint, health], interval: 5s}
END
docker-compose up -d`)
	g.awaitOutput("Compose's health check", "docker ps", "(healthy)")
	g.run("etcdctl put hello world")
}
