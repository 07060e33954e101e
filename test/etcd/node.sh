#!/bin/sh
# The ETCD_COMMAND of the stand-ins for etcd: runs the Kiloraft binary $1 at $ADDR with its store in $DIR.
# A new node joins $JOIN, or creates a cluster if that is empty.
if [ -z "$JOIN" ] && [ ! -e "$DIR" ]; then
  "$1" init --endpoints "$ADDR" --shards 8 --timeout 1m &
fi
exec "$1" start --insecure --memory 64MiB --store "$DIR" --listen "$ADDR" --http '' ${JOIN:+--join "$JOIN"}
