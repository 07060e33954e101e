package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"net/rpc"
	"os"
	"strings"
	"time"

	"github.com/kiloraft/kiloraft/client"
)

func main() {
	o := client.Options{DialTimeout: time.Minute, Logger: slog.New(slog.DiscardHandler)}
	endpoints := flag.String("endpoints", "", "`ADDRESSES` of nodes, host:port,host:port,...")
	flag.StringVar(&o.CertsDir, "certs-dir", "", "`DIR` with the certificates")
	flag.StringVar(&o.CertName, "client", "", "`NAME` of the client certificate")
	flag.Parse()
	o.Endpoints = strings.Split(*endpoints, ",")
	if err := serve(o); err != nil {
		fmt.Fprintln(os.Stderr, "oldclient:", err)
		os.Exit(1)
	}
}

func serve(o client.Options) error {
	c, err := client.Open(context.Background(), o)
	if err != nil {
		return err
	}
	defer c.Close()
	if err := rpc.Register(&Service{client: c}); err != nil {
		return err
	}
	rpc.ServeConn(struct {
		io.Reader
		io.WriteCloser
	}{os.Stdin, os.Stdout})
	return nil
}
