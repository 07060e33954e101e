package tracing

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
)

const (
	// DefaultAddress is that of a collector on the same machine.
	DefaultAddress = "localhost:" + defaultPort
	defaultPort    = "4317"
	million        = 1_000_000
)

// Config has the values of etcd's five flags for tracing.
type Config struct {
	Enabled           bool
	Address           string // of the collector, which speaks plaintext; "": DefaultAddress
	Service, Instance string
	// SamplingRate is how many of a million calls begin a trace, if their client has not decided that.
	SamplingRate int
}

// Check returns an error that names the flag, if tracing is enabled and cannot work.
func (c Config) Check() error {
	if !c.Enabled {
		return nil
	}
	if c.SamplingRate < 0 || c.SamplingRate > million {
		return fmt.Errorf("--distributed-tracing-sampling-rate is %d, and must be from 0 to %d", c.SamplingRate, million)
	}
	_, err := c.target()
	return err
}

// target returns the address for gRPC. Other programs take a collector as a URL, so people type one here.
func (c Config) target() (string, error) {
	address := cmp.Or(strings.TrimSpace(c.Address), DefaultAddress)
	switch {
	case strings.HasPrefix(address, "unix:"), strings.HasPrefix(address, "dns://"):
		return address, nil
	case strings.HasPrefix(address, "https://"):
		return "", errors.New("--distributed-tracing-address cannot use TLS; name a collector nearby, as host:port")
	}
	address = strings.TrimSuffix(strings.TrimPrefix(address, "http://"), "/")
	if !strings.Contains(address, ":") {
		address += ":" + defaultPort
	}
	host, port, err := net.SplitHostPort(address)
	if err == nil {
		_, err = strconv.ParseUint(port, 10, 16)
	}
	if err != nil || strings.ContainsAny(host, "/ ,%") {
		return "", fmt.Errorf("--distributed-tracing-address is %q, and must be like %s", c.Address, DefaultAddress)
	}
	return "dns:///" + address, nil
}
