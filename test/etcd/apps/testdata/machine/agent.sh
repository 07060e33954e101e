#!/bin/bash
# The agent reads a script, and answers with its exit code and its output. Both texts are one line of base64.
until [ -e /dev/virtio-ports/agent ]; do sleep 0.2; done
exec 3<>/dev/virtio-ports/agent
echo 0 >&3
while read -r script <&3; do
  bash -eo pipefail -c "$(base64 -d <<<"$script")" </dev/null >/run/output 2>&1 3>&-
  echo "$? $(base64 -w0 /run/output)" >&3
done
