package main

import (
	"encoding/json"
	"os"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
)

// writeImages writes an archive for each platform of one image, and one with an index of all. They share a tag, which
// in a registry names only what was pushed last. So a registry gets the index.
func (r release) writeImages(variants []image) error {
	var index v1.ImageIndex = empty.Index
	for _, i := range variants {
		assembled, err := r.assemble(i)
		if err != nil {
			return err
		}
		manifest, err := dockerManifest(assembled, i.name())
		if err != nil {
			return err
		}
		entry := mutate.IndexAddendum{Add: assembled}
		entry.Platform = &v1.Platform{OS: i.platform.os, Architecture: i.platform.arch}
		if err := r.writeLayout(r.name(i.product, i.platform), i.named(entry), tree{"manifest.json": manifest}); err != nil {
			return err
		}
		index = mutate.AppendManifests(index, entry)
	}
	first := variants[0]
	return r.writeLayout(first.product+"-"+r.version, first.named(mutate.IndexAddendum{Add: index}), nil)
}

func (i image) name() string { return i.repository + ":" + i.tag }

// named returns the entry with the image's name.
func (i image) named(entry mutate.IndexAddendum) mutate.IndexAddendum {
	entry.Annotations = map[string]string{
		"org.opencontainers.image.ref.name": i.tag,
		"io.containerd.image.name":          "docker.io/library/" + i.name(), // what a kubelet makes of the short name
	}
	return entry
}

// writeLayout writes an archive of the OCI image layout, with one entry and further files.
func (r release) writeLayout(name string, entry mutate.IndexAddendum, further tree) error {
	dir, err := os.MkdirTemp("", "release")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if _, err := layout.Write(dir, mutate.AppendManifests(empty.Index, entry)); err != nil {
		return err
	}
	files, err := readTree(dir)
	if err != nil {
		return err
	}
	return r.write(name+".oci.tar", join(files, further).tar(r.time))
}

// dockerManifest returns the file that makes the archive one of `docker save`, too.
func dockerManifest(i v1.Image, name string) (file, error) {
	manifest, err := i.Manifest()
	if err != nil {
		return file{}, err
	}
	const blobs = "blobs/sha256/"
	text, err := json.Marshal(tarball.Manifest{{RepoTags: []string{name},
		Config: blobs + manifest.Config.Digest.Hex, Layers: []string{blobs + manifest.Layers[0].Digest.Hex}}})
	return regular(text), err
}
