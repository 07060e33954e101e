package bundle

import (
	"archive/zip"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
)

// nodesAtOnce is below the number of connections that a node relays for one caller.
const nodesAtOnce = 8

// Config says what Collect collects.
type Config struct {
	Target     connection.Target
	Build      string        // of this program
	CPUProfile time.Duration // 0: none
	ShowKeys   bool
	ErrorText  func(error) string
}

// Bundle is the files that were collected.
type Bundle struct {
	cfg Config

	mu      sync.Mutex
	files   map[string][]byte
	missing []string
}

// Collect fails only if no endpoint admits the caller, or if ctx ends.
func Collect(ctx context.Context, cfg Config) (*Bundle, error) {
	b := &Bundle{cfg: cfg, files: map[string][]byte{}}
	c, info, err := connect(ctx, cfg.Target)
	if err != nil && cfg.Target.User != nil && !errors.Is(err, client.ErrLoginFailed) {
		// Nobody can log in without a majority. An admin's certificate and --insecure need no user.
		b.add("the login", nil, err)
		cfg.Target.User = nil
		c, info, _ = connect(ctx, cfg.Target)
	}
	if c == nil {
		return nil, err
	}
	defer c.Close()

	var all errgroup.Group
	all.SetLimit(1 + nodesAtOnce)
	all.Go(func() error { b.addCluster(ctx, c); return nil })
	for _, n := range info.Nodes {
		all.Go(func() error { b.addNode(ctx, c, n); return nil })
	}
	_ = all.Wait()
	slices.Sort(b.missing)
	b.files["README.txt"] = b.readme()
	return b, ctx.Err()
}

func connect(ctx context.Context, t connection.Target) (*connection.Conn, *pb.InfoResponse, error) {
	c, err := connection.Dial(t)
	if err != nil {
		return nil, nil, err
	}
	info, err := connection.CallCluster(ctx, c, pb.ClusterClient.Info, &pb.InfoRequest{})
	if err != nil {
		c.Close()
		return nil, nil, err
	}
	return c, info, nil
}

// add adds a file, or notes why it is missing.
func (b *Bundle) add(name string, content []byte, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if err != nil {
		b.missing = append(b.missing, name+": "+b.cfg.ErrorText(err))
		return
	}
	b.files[name] = content
}

// addNode adds the metrics and the profiles of a node. The first error ends that, so a node that hangs costs one timeout.
func (b *Bundle) addNode(ctx context.Context, c *connection.Conn, n *pb.NodeAddress) {
	folder := fmt.Sprintf("node-%d/", n.NodeId)
	kinds := []string{"metrics", "goroutine", "heap"}
	if b.cfg.CPUProfile > 0 {
		kinds = append(kinds, "cpu")
	}
	// This one comes last, because it forces a garbage collection.
	kinds = append(kinds, "goroutineleak")
	left := folder
	err := c.WithNode(ctx, &pb.NodeInfo{Id: n.NodeId, Address: n.Address}, func(node *connection.Conn) error {
		node.Timeout += b.cfg.CPUProfile
		for i, kind := range kinds {
			content, err := capture(ctx, node, &pb.CaptureRequest{Kind: kind, Seconds: b.cfg.CPUProfile.Seconds()})
			if err != nil {
				left = folder + strings.Join(kinds[i:], ", ")
				return err
			}
			b.add(folder+fileOf(kind), content, nil)
		}
		return nil
	})
	if err != nil {
		b.add(left, nil, err)
	}
}

func fileOf(kind string) string {
	if kind == "metrics" {
		return "metrics.txt"
	}
	return kind + ".pprof"
}

func capture(ctx context.Context, node *connection.Conn, q *pb.CaptureRequest) ([]byte, error) {
	call := func(ctx context.Context, conn *grpc.ClientConn) (*pb.CaptureResponse, error) {
		return pb.NewDebugClient(conn).Capture(ctx, q)
	}
	r, err := connection.CallAnyEndpoint(ctx, node, call)
	return r.GetContent(), err
}

func (b *Bundle) readme() []byte {
	keys := "Keys, prefixes and users have labels in their order, like " + label(1) + ". JSON has keys in base64.\n" +
		"Messages that may quote one are left out."
	if b.cfg.ShowKeys {
		keys = "It has keys: borders of shards, hot and large keys, and the prefixes and users that have limits."
	}
	text := fmt.Appendf(nil, "Collected at %s by %s.\n\n", time.Now().UTC().Format(time.RFC3339), b.cfg.Build)
	text = fmt.Appendf(text, "This bundle has no values, passwords, tokens or logs. It has the nodes' addresses.\n%s\n", keys)
	for _, line := range b.missing {
		text = fmt.Appendf(text, "\nMissing: %s\n", line)
	}
	return text
}

// Names returns the names of the files, in order.
func (b *Bundle) Names() []string { return slices.Sorted(maps.Keys(b.files)) }

// Missing returns what could not be collected, each with the reason.
func (b *Bundle) Missing() []string { return append([]string{}, b.missing...) }

// WriteZip writes the files as a ZIP archive.
func (b *Bundle) WriteZip(w io.Writer) error {
	archive := zip.NewWriter(w)
	for _, name := range b.Names() {
		file, err := archive.CreateHeader(&zip.FileHeader{Name: name, Method: zip.Deflate, Modified: time.Now()})
		if err == nil {
			_, err = file.Write(b.files[name])
		}
		if err != nil {
			return err
		}
	}
	return archive.Close()
}
