package server

import (
	"context"
	"errors"
	"fmt"
	"net"
	"syscall"

	"github.com/kiloraft/kiloraft/network/dialer"
	"github.com/kiloraft/kiloraft/shard"
)

// listen binds a TCP address. flag names the command-line flag for errors.
func listen(flag, address string) (net.Listener, error) {
	l, err := (&net.ListenConfig{Control: dialer.SetUserTimeout}).Listen(context.Background(), "tcp", address)
	switch {
	case err == nil:
		return l, nil
	case errors.Is(err, syscall.EADDRINUSE):
		return nil, fmt.Errorf("%s %s: the address is taken by another process; choose another port", flag, address)
	}
	return nil, fmt.Errorf("%s %s: %w", flag, address, err)
}

// advertisedAddress returns the address at which others reach this node: the value of
// --advertise or else the address that it listens on, unless that is a wildcard.
func advertisedAddress(advertise, listen string, bound net.Addr) (string, error) {
	flag := "--advertise"
	if advertise == "" {
		host, _, err := net.SplitHostPort(listen)
		if err != nil {
			return "", &shard.InvalidError{Field: "--listen", Reason: fmt.Sprintf("%q is not HOST:PORT", listen)}
		}
		_, port, err := net.SplitHostPort(bound.String())
		if err != nil {
			return "", err
		}
		flag, advertise = "--listen", net.JoinHostPort(host, port)
	}
	host, _, err := net.SplitHostPort(advertise)
	if err != nil {
		return "", &shard.InvalidError{Field: flag, Reason: fmt.Sprintf("%q is not HOST:PORT", advertise)}
	}
	if ip := net.ParseIP(host); host == "" || ip != nil && ip.IsUnspecified() {
		return "", &shard.InvalidError{Field: flag, Reason: advertise + " cannot be reached from other machines; set --advertise to the address at which they reach this node"}
	}
	return advertise, nil
}

// checkLoopbackListener refuses a listener that other machines can reach. It checks the bound
// address, because "localhost" may resolve to anything.
func checkLoopbackListener(flag string, l net.Listener) error {
	if a, ok := l.Addr().(*net.TCPAddr); !ok || !a.IP.IsLoopback() {
		return notLoopbackError(flag, l.Addr().String())
	}
	return nil
}

func notLoopbackError(flag, address string) error {
	return &shard.InvalidError{Field: flag, Reason: fmt.Sprintf("%s is not a loopback address, and --insecure allows only those", address)}
}

// checkLoopbackAddress refuses an address that is not a loopback address by its text, before
// anything is opened.
func checkLoopbackAddress(flag, address string) error {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return &shard.InvalidError{Field: flag, Reason: fmt.Sprintf("%q is not HOST:PORT", address)}
	}
	if host == "localhost" {
		return nil
	}
	if ip := net.ParseIP(host); ip == nil || !ip.IsLoopback() {
		return notLoopbackError(flag, address)
	}
	return nil
}
