# Gives the copy of a Debian without systemd in ./root a first process, which does the work of udev and runs the agent.
cat >root/sbin/init <<'INIT'
#!/bin/bash -e
export PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
modprobe -a virtio_console virtio_net
mkdir -p /dev/virtio-ports
until [ -e /dev/vport*p1 ]; do sleep 0.2; done
ln -sf /dev/vport*p1 /dev/virtio-ports/agent
cd /root
exec agent
INIT
chmod +x root/sbin/init
