package main

import (
	"bytes"
	"encoding/pem"
	"io"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
	"golang.org/x/crypto/x509roots/fallback/bundle"
)

// image is one of the two images, for one platform.
type image struct {
	product         string // begins the name of its archive
	repository, tag string
	platform        platform
	config          v1.Config
	files           tree
}

// images returns both images for a platform.
func (r release) images(p platform, kiloraft program) ([]image, error) {
	own := image{product: "kiloraft", repository: "kiloraft", tag: r.version, platform: p,
		config: v1.Config{User: "1000:1000", Entrypoint: []string{"/kiloraft"}, Cmd: []string{"--help"},
			ExposedPorts: map[string]struct{}{"7400/tcp": {}, "7401/tcp": {}}},
		files: join(kiloraft.documents().below("usr"), tree{
			"kiloraft":                          executable(kiloraft.binary),
			"usr/local/bin/kiloraft":            symlink("/kiloraft"),
			"usr/local/bin/etcd":                symlink("/kiloraft"),
			"etc/ssl/certs/ca-certificates.crt": regular(authorities()),
			"etc/hosts":                         regular([]byte("127.0.0.1 localhost\n")), // `ctr run` mounts none
			"tmp":                               folder(0o1777, 0),
			"data":                              folder(0o700, 1000), // Docker gives a new volume this owner
		})}
	etcd, err := r.etcdImage(p, own.files)
	return []image{own, etcd}, err
}

// etcdImage returns the image that replaces etcd's. Like that, it runs as root and has no entry point. kubeadm reads
// its tag as etcd's version, and upgrades only to a higher one.
func (r release) etcdImage(p platform, base tree) (image, error) {
	files := join(base, tree{"var/lib/etcd": folder(0o755, 0)})
	for _, name := range []string{"etcdctl", "etcdutl"} {
		tool, err := buildEtcdTool(name, p)
		if err != nil {
			return image{}, err
		}
		files = join(files, tool.documents().below("usr"), tree{"usr/local/bin/" + name: executable(tool.binary)})
	}
	version, err := p.runGo(".", "list", "-m", "-f={{.Version}}", "go.etcd.io/etcd/api/v3")
	tag := strings.Trim(version, "v\n") + "-kiloraft-" + r.version
	return image{product: "kiloraft-etcd", repository: "etcd", tag: tag, platform: p, files: files,
		config: v1.Config{Cmd: []string{"/usr/local/bin/etcd"}, WorkingDir: "/var/lib/etcd",
			ExposedPorts: map[string]struct{}{"2379/tcp": {}, "2380/tcp": {}}}}, err
}

// authorities returns the public authorities as PEM. It leaves out those with a constraint, which PEM cannot express.
func authorities() []byte {
	text := []byte("# The roots of Mozilla's NSS (MPL-2.0), from golang.org/x/crypto/x509roots/fallback.\n")
	for root := range bundle.Roots() {
		if root.Constraint == nil {
			text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: root.Certificate})...)
		}
	}
	return text
}

func (r release) assemble(i image) (v1.Image, error) {
	i.config.Env = []string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"}
	i.config.Labels = map[string]string{
		"org.opencontainers.image.description": summary,
		"org.opencontainers.image.licenses":    licence,
		"org.opencontainers.image.revision":    r.commit,
		"org.opencontainers.image.version":     r.version,
	}
	base := mutate.ConfigMediaType(mutate.MediaType(empty.Image, types.OCIManifestSchema1), types.OCIConfigJSON)
	created := v1.Time{Time: r.time}
	base, err := mutate.ConfigFile(base, &v1.ConfigFile{OS: i.platform.os, Architecture: i.platform.arch, Created: created,
		Config: i.config, RootFS: v1.RootFS{Type: "layers"}})
	if err != nil {
		return nil, err
	}
	content := gzipped(i.files.tar(r.time))
	open := func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(content)), nil }
	layer, err := tarball.LayerFromOpener(open, tarball.WithMediaType(types.OCILayer))
	if err != nil {
		return nil, err
	}
	return mutate.Append(base, mutate.Addendum{Layer: layer, History: v1.History{Created: created}})
}
