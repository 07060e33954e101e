# Turns the copy of a fresh Debian in ./root into the test's guest.
echo guest >root/etc/hostname
printf '127.0.0.1 localhost registry.example.org\n192.0.2.1 guest\n' >root/etc/hosts
: >root/etc/resolv.conf
find root/var/cache/apt/archives -name '*.deb' ! -name 'etcd-server_*' -delete
rm -rf root/var/lib/apt/lists/*

# Each test enables the services that it needs.
rm -f root/etc/systemd/system/*.wants/{etcd,containerd,docker,docker-registry}.* root/etc/systemd/system/timers.target.wants/*

# The agent reads a script, and answers with its exit code and its output. Both texts are one line of base64.
cat >root/usr/local/bin/agent <<'END'
#!/bin/bash
until [ -e /dev/virtio-ports/agent ]; do sleep 0.2; done
exec 3<>/dev/virtio-ports/agent
echo 0 >&3
while read -r script <&3; do
  bash -eo pipefail -c "$(base64 -d <<<"$script")" </dev/null >/run/output 2>&1 3>&-
  echo "$? $(base64 -w0 /run/output)" >&3
done
END
chmod +x root/usr/local/bin/agent
cat >root/etc/systemd/system/agent.service <<'END'
[Service]
User=root
WorkingDirectory=/root
ExecStart=/usr/local/bin/agent
END
ln -s ../agent.service root/etc/systemd/system/multi-user.target.wants
