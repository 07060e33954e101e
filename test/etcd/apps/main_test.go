package apps

import (
	"errors"
	"fmt"
	"net"
	"os"
	"testing"
)

func TestMain(m *testing.M) {
	if err := checkIsolation(); err != nil {
		fmt.Fprintf(os.Stderr, "%v; run `make etcd-apps`\n", err)
		os.Exit(2)
	}
	os.Exit(m.Run())
}

func checkIsolation() error {
	if os.Getenv("KILORAFT") == "" {
		return errors.New("KILORAFT is not set")
	}
	interfaces, err := net.Interfaces()
	for _, i := range interfaces {
		if i.Flags&net.FlagUp != 0 && i.Flags&net.FlagLoopback == 0 {
			return fmt.Errorf("the network interface %s may lead to other hosts", i.Name)
		}
	}
	return err
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	check(t, err)
	return string(text)
}
