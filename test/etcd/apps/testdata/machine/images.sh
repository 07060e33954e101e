# Makes the images that Kubernetes would download, as archives of `docker save` in the guest's folder /root/images.
mkdir root/root/images

image() { # NAME TAG PROGRAM ENTRYPOINT
  mkdir -p image/files/{bin,lib64,tmp}
  cp "$3" image/files/bin
  cp root/lib/x86_64-linux-gnu/ld-linux-x86-64.so.2 image/files/lib64 # conda-forge's programs are position-independent
  tar cf image/layer.tar -C image/files .
  cat >image/config.json <<END
{"architecture": "amd64", "os": "linux", "config": {"Env": ["PATH=/bin", "GOGC=400"], "Entrypoint": [${4:-}]},
 "rootfs": {"type": "layers", "diff_ids": ["sha256:$(sha256sum image/layer.tar | cut -c1-64)"]}}
END
  gzip -1 image/layer.tar # or the guest would do it
  cat >image/manifest.json <<END
[{"Config": "config.json", "RepoTags": ["registry.example.org/$1:$2"], "Layers": ["layer.tar.gz"]}]
END
  tar cf "root/root/images/$1.tar" -C image manifest.json config.json layer.tar.gz
  rm -r image
}

image pause 3.10.1 root/bin/busybox '"busybox", "sleep", "1000000"'
image etcd 3.6.5-0 "$(command -v etcd)" # the tag for which kubeadm asks
cp "$(command -v kubelet)" "$(command -v kubeadm)" root/usr/bin
