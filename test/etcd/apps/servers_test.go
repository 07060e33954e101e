package apps

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"slices"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// vaultServer is the rest of a server's settings.
const vaultServer = `
listener "tcp" {
  address     = "127.0.0.1:82%[1]d0"
  tls_disable = true
}
api_addr      = "http://127.0.0.1:82%[1]d0"
disable_mlock = true
`

func TestVault(t *testing.T) {
	reportVersion(t, "vault version")
	onBothClusters(t, func(c cluster) {
		c.shortenTokens()
		start := func(id int) (call string, group int) {
			name := fmt.Sprint("vault", id)
			c.write(name+".hcl", c.settings("Vault")+fmt.Sprintf(vaultServer, id))
			group = c.start(name+".log", "exec vault server -config "+name+".hcl").ID()
			call = fmt.Sprintf("curl -sS --fail-with-body http://127.0.0.1:82%d0/v1/", id)
			c.awaitOutput(name, call+"sys/seal-status")
			return call, group
		}
		first, active := start(1)
		var secrets struct {
			Keys      []string
			RootToken string `json:"root_token"`
		}
		check(c.T, json.Unmarshal([]byte(c.run(first+`sys/init -d '{"secret_shares":1,"secret_threshold":1}'`)), &secrets))
		unseal := fmt.Sprintf(`sys/unseal -d '{"key":%q}'`, secrets.Keys[0])
		token := " -H X-Vault-Token:" + secrets.RootToken
		c.run(first + unseal)
		c.awaitOutput("an active server", first+"sys/health")
		c.run(first + `sys/mounts/secret -d '{"type":"kv"}'` + token)
		c.run(first + `secret/hello -d '{"answer":"forty-two"}'` + token)
		c.expectKeys(c.app(), "/vault/logical/")

		second, _ := start(2)
		c.run(second + unseal)
		c.awaitOutput("a standby", second+"sys/leader", `"is_self":false`, "127.0.0.1:8210")
		c.kill(active)
		c.awaitOutput("the failover", second+"sys/health")
		c.expect(second+"secret/hello"+token, "forty-two")
	})
}

func TestCoreDNS(t *testing.T) {
	reportVersion(t, "coredns -version")
	resolver := net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, "127.0.0.1:1053")
	}}
	onBothClusters(t, func(c cluster) {
		resolvesTo := func(want ...string) error {
			got, err := resolver.LookupHost(c.ctx(), "web.example.test.")
			if slices.Sort(got); err == nil && !slices.Equal(got, want) {
				err = fmt.Errorf("got %v, want %v", got, want)
			}
			return err
		}
		c.shortenTokens()
		c.write("Corefile", c.settings("CoreDNS"))
		c.start("coredns.log", "exec coredns")
		client := c.app()
		c.must(client.Put(c.ctx(), "/skydns/test/example/web/1", `{"host":"127.0.0.11"}`))
		c.await("the record", func() error { return resolvesTo("127.0.0.11") })

		lease, err := client.Grant(c.ctx(), 6)
		check(c.T, err)
		c.must(client.Put(c.ctx(), "/skydns/test/example/web/2", `{"host":"127.0.0.12"}`, clientv3.WithLease(lease.ID)))
		check(c.T, resolvesTo("127.0.0.11", "127.0.0.12"))
		c.await("the end of the lease", func() error { return resolvesTo("127.0.0.11") })
	})
}

// traefikProxy is the rest of Traefik's settings. Its routers lead to its own service ping.
const traefikProxy = `
global: {checkNewVersion: false, sendAnonymousUsage: false}
entryPoints: {web: {address: "127.0.0.1:8000"}}
ping: {manualRouting: true}
`

func TestTraefik(t *testing.T) {
	reportVersion(t, "traefik version")
	onBothClusters(t, func(c cluster) {
		c.shortenTokens()
		client := c.app()
		addRouter := func(name string) {
			router := "traefik/http/routers/" + name
			c.must(client.Txn(c.ctx()).Then(
				clientv3.OpPut(router+"/rule", "Path(`/"+name+"`)"), clientv3.OpPut(router+"/service", "ping@internal")).Commit())
		}
		const status = "curl -sS -o /dev/null -w 'status %{http_code}' http://127.0.0.1:8000/"
		addRouter("listed")
		c.write("traefik.yml", c.settings("Traefik")+traefikProxy)
		c.start("traefik.log", "exec traefik --configFile traefik.yml")
		c.awaitOutput("the first router", status+"listed", "status 200")
		c.outliveTokens()
		addRouter("watched")
		c.awaitOutput("the second router", status+"watched", "status 200")
		c.must(client.Delete(c.ctx(), "traefik/http/routers/listed/", clientv3.WithPrefix()))
		c.awaitOutput("the end of the first router", status+"listed", "status 404")
	})
}

func TestSeaweedFS(t *testing.T) {
	reportVersion(t, "weed version")
	onBothClusters(t, func(c cluster) {
		c.shortenTokens()
		c.write("filer.toml", c.settings("SeaweedFS"))
		c.start("weed.log", "mkdir data; exec weed server -filer -ip 127.0.0.1 -dir data -master.volumeSizeLimitMB 8")
		const folder = "curl -sS --fail-with-body -m 30 -H 'Accept: application/json' http://127.0.0.1:8888/folder/"
		c.write("file", "the content")
		c.awaitOutput("the filer", folder+"first -F file=@file")
		c.outliveTokens()
		c.run(folder + "second -F file=@file")
		c.expect(folder, "/folder/first", "/folder/second")
		c.expect(folder+"second", "the content")
		c.expectKeys(c.app(), "seaweedfs./folder")
		c.run(folder + "second -X DELETE")
		c.expectFailure(folder+"second", "404")
	})
}
