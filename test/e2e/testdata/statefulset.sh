#!/bin/bash
# Runs three pods as docs/deploy/kubernetes.yaml starts them: with one command line, at the same moment,
# each on a machine of its own, and with names that do not resolve yet. Prints the cluster's status when
# all have passed their readiness probes. It needs new network, mount and PID namespaces.
#
# statefulset.sh BINARY FOLDER ARGUMENT...    arguments as in the manifest
set -euo pipefail
binary=$1 dir=$2
shift 2

mount -t tmpfs none /run # for the names of network namespaces
ip link set lo up
ip link add cluster type bridge
ip link set cluster up

names="127.0.0.1 localhost"
for i in 0 1 2; do
  names+=$'\n'"10.66.0.1$i kiloraft-$i.kiloraft"
  echo "127.0.0.1 localhost" >"$dir/hosts$i"
  mkdir -m 0700 "$dir/data$i"
  ip netns add "pod$i"
  ip link add "pod$i" type veth peer name eth0 netns "pod$i"
  ip link set "pod$i" master cluster up
  ip -n "pod$i" link set lo up
  ip -n "pod$i" address add "10.66.0.1$i/24" dev eth0
  ip -n "pod$i" link set eth0 up
done

pod() { # pod I COMMAND...: runs a command on the machine of a pod, with its names
  local i=$1
  shift
  ip netns exec "pod$i" unshare --mount bash -c 'mount --bind "$0" /etc/hosts && exec "$@"' "$dir/hosts$i" "$@"
}

for i in 0 1 2; do
  arguments=()
  for a in "$@"; do
    a=${a//'$(POD_NAME)'/kiloraft-$i}
    a=${a//'$(ZONE)'/${i#0}} # the first machine has no zone
    a=${a/=\/data/=$dir/data$i}
    arguments+=("${a/=\/certs/=$dir/certs}")
  done
  pod $i "$binary" "${arguments[@]}" >"$dir/log$i" 2>&1 &
done

sleep 2
for i in 2 1 0; do # the names appear on one machine after the other
  echo "$names" >"$dir/hosts$i"
  sleep 0.5
done

for i in 0 1 2; do
  until pod $i "$binary" status --certs-dir "$dir/client" --endpoints "kiloraft-$i.kiloraft:7400" >/dev/null 2>&1; do
    sleep 0.2
  done
done
pod 0 "$binary" status --wait --certs-dir "$dir/client" --endpoints kiloraft-1.kiloraft:7400 -o json
pod 0 "$binary" doctor --certs-dir "$dir/client" --endpoints kiloraft-1.kiloraft:7400 -o json >"$dir/doctor" || true
