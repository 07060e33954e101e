# Turns the copy of a fresh Debian in ./root into the test's guest.
echo guest >root/etc/hostname
printf '127.0.0.1 localhost registry.example.org\n192.0.2.1 guest\n' >root/etc/hosts
: >root/etc/resolv.conf
find root/var/cache/apt/archives -name '*.deb' ! -name 'etcd-server_*' -delete
rm -rf root/var/lib/apt/lists/*

# Each test enables the services that it needs.
rm -f root/etc/systemd/system/*.wants/{etcd,containerd,docker,docker-registry}.* root/etc/systemd/system/timers.target.wants/*

cat >root/etc/systemd/system/agent.service <<'END'
[Service]
User=root
WorkingDirectory=/root
ExecStart=/usr/local/bin/agent
END
ln -s ../agent.service root/etc/systemd/system/multi-user.target.wants
