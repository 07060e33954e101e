package main

import (
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/google/go-containerregistry/pkg/v1/layout"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func TestOneTagHasAllArchitectures(t *testing.T) {
	r := release{version: "1.2.3", dir: t.TempDir()}
	var variants []image
	for _, arch := range []string{"amd64", "arm64"} {
		variants = append(variants, image{product: "p", repository: "r", tag: "t", platform: platform{"linux", arch},
			files: tree{"program": executable([]byte(arch))}})
	}
	if err := r.writeImages(variants); err != nil {
		t.Fatal(err)
	}
	must(exec.Command("tar", "xf", filepath.Join(r.dir, "p-1.2.3.oci.tar"), "-C", r.dir).Output())
	archive := must(layout.ImageIndexFromPath(r.dir))
	tags := must(archive.IndexManifest()).Manifests
	if len(tags) != 1 || tags[0].Annotations["org.opencontainers.image.ref.name"] != "t" {
		t.Fatalf("the archive has %+v", tags)
	}
	index := must(archive.ImageIndex(tags[0].Digest))
	entries := must(index.IndexManifest()).Manifests
	if len(entries) != len(variants) {
		t.Fatalf("the index has %+v", entries)
	}
	for i, entry := range entries {
		config := must(must(index.Image(entry.Digest)).ConfigFile())
		if want := variants[i].platform.arch; entry.Platform.Architecture != want || config.Architecture != want {
			t.Errorf("the entry for %v has an image for %s, want %s", entry.Platform, config.Architecture, want)
		}
	}
}
