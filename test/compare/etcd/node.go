package main

import (
	"flag"
	"fmt"
	"net/url"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"

	"go.etcd.io/etcd/server/v3/embed"
)

// runNode runs the node with a number, from 0, until a signal. It serves clients at the address
// clients and other nodes at listen, and advertises the one of peers with its number. certs is a folder of
// Kiloraft's certificates, or "". Everything else is etcd's default, but for the size at which it refuses writes,
// the limits of a transaction, and the timing that flags set.
func runNode(dir, number, clients, listen, peers, certs string, flags []string) error {
	addresses := strings.Split(peers, ",")
	own, err := strconv.Atoi(number)
	if err != nil || own < 0 || own >= len(addresses) {
		return fmt.Errorf("there is no node %q of %d", number, len(addresses))
	}
	c := embed.NewConfig()
	set := flag.NewFlagSet("etcd", flag.ContinueOnError)
	set.UintVar(&c.TickMs, "heartbeat-interval", c.TickMs, "in milliseconds")
	set.UintVar(&c.ElectionMs, "election-timeout", c.ElectionMs, "in milliseconds")
	if err := set.Parse(flags); err != nil {
		return err
	}
	c.Name, c.Dir, c.LogLevel = nodeName(own), dir, "warn"
	c.QuotaBackendBytes = 8 << 30
	c.MaxTxnOps, c.MaxRequestBytes = 10_000, 7<<20
	scheme := "http"
	if certs != "" {
		scheme = "https"
		c.PeerTLSInfo.CertFile, c.PeerTLSInfo.KeyFile = certs+"/node.crt", certs+"/node.key"
		c.PeerTLSInfo.TrustedCAFile = certs + "/ca.crt"
		c.ClientTLSInfo = c.PeerTLSInfo
	}
	urls := func(address string) []url.URL { return []url.URL{{Scheme: scheme, Host: address}} }
	c.ListenClientUrls, c.ListenPeerUrls = urls(clients), urls(listen)
	c.AdvertiseClientUrls, c.AdvertisePeerUrls = c.ListenClientUrls, urls(addresses[own])
	var cluster []string
	for i, address := range addresses {
		cluster = append(cluster, nodeName(i)+"="+scheme+"://"+address)
	}
	c.InitialCluster = strings.Join(cluster, ",")
	e, err := embed.StartEtcd(c)
	if err != nil {
		return err
	}
	defer e.Close()
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	select {
	case <-signals:
		return nil
	case err := <-e.Err():
		return err
	}
}

func nodeName(number int) string { return "node" + strconv.Itoa(number) }
