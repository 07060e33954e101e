#!/bin/sh
# The ETCD_COMMAND of the stand-ins for etcd: runs $KILORAFT at $ADDR with its store in $DIR.
# A new node joins $JOIN, or creates a cluster if that is empty.
if [ -z "$JOIN" ] && [ ! -e "$DIR" ]; then
  "$KILORAFT" init --endpoints "$ADDR" --shards 8 --timeout 1m &
fi
exec "$KILORAFT" start --insecure --memory 64MiB --store "$DIR" --listen "$ADDR" --http '' ${JOIN:+--join "$JOIN"}
