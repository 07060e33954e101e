package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"time"
)

// tree is files by their relative paths. Their parent folders are implied.
type tree map[string]file

// file is a regular file, a folder or a symbolic link.
type file struct {
	header  tar.Header // without name, size and time
	content []byte
}

func regular(content []byte) file    { return file{tar.Header{Mode: 0o644}, content} }
func executable(content []byte) file { return file{tar.Header{Mode: 0o755}, content} }

func folder(mode int64, owner int) file {
	return file{header: tar.Header{Typeflag: tar.TypeDir, Mode: mode, Uid: owner, Gid: owner}}
}

func symlink(target string) file {
	return file{header: tar.Header{Typeflag: tar.TypeSymlink, Mode: 0o777, Linkname: target}}
}

func readTree(dir string) (tree, error) {
	t, files := tree{}, os.DirFS(dir)
	return t, fs.WalkDir(files, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		content, err := fs.ReadFile(files, name)
		t[name] = regular(content)
		return err
	})
}

func join(trees ...tree) tree {
	joined := tree{}
	for _, t := range trees {
		maps.Copy(joined, t)
	}
	return joined
}

// below returns the files within a folder.
func (t tree) below(dir string) tree {
	moved := tree{}
	for name, f := range t {
		moved[path.Join(dir, name)] = f
	}
	return moved
}

func (t tree) names() []string { return slices.Sorted(maps.Keys(t)) }

// tar returns an archive of the files and their parent folders, in order of name.
func (t tree) tar(modified time.Time) []byte {
	parents := tree{}
	for name := range t {
		for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
			parents[dir] = folder(0o755, 0)
		}
	}
	var archive bytes.Buffer
	all, w := join(parents, t), tar.NewWriter(&archive)
	for _, name := range all.names() {
		f := all[name]
		if f.header.Typeflag == tar.TypeDir {
			name += "/"
		}
		f.header.Name, f.header.Size, f.header.ModTime = name, int64(len(f.content)), modified
		if err := w.WriteHeader(&f.header); err != nil {
			panic(err) // the header is invalid
		}
		_, _ = w.Write(f.content) // a buffer does not fail
	}
	_ = w.Close()
	return archive.Bytes()
}

func gzipped(content []byte) []byte {
	var compressed bytes.Buffer
	w := gzip.NewWriter(&compressed)
	_, _ = w.Write(content) // a buffer does not fail
	_ = w.Close()
	return compressed.Bytes()
}
