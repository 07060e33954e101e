#!/bin/sh
# This example splits, moves and scatters shards, and decommissions a node. It checks the
# result of every step. It needs sh, grep, sed and awk, and a cluster of four nodes that has
# no other users:
#
#   kiloraft demo --nodes 4 --shards 1 --exec docs/examples/elastic.sh
#
# The exit code is 0 if every check holds. Otherwise the first failed check is printed. If
# ELASTIC_JSON names a folder, every JSON document is saved there.
set -eu

out=$(mktemp -d)
trap 'rm -rf "$out"' EXIT
documents=0

fail() {
  echo "elastic: $*" >&2
  [ ! -s "$out/stderr" ] || sed 's/^/elastic: stderr: /' "$out/stderr" >&2
  exit 1
}

# expect CODES COMMAND... runs a kiloraft command, which must exit with one of CODES
# (separated by commas). Its output is in $out/stdout and $out/stderr.
expect() {
  codes=$1
  shift
  code=0
  kiloraft "$@" >"$out/stdout" 2>"$out/stderr" || code=$?
  case ",$codes," in
  *",$code,"*) ;;
  *) fail "kiloraft $*: exit code $code, want $codes" ;;
  esac
}

# document COMMAND... runs a command with -o json, which must succeed and print one document.
document() {
  expect 0 "$@" -o json
  document_is_whole "$*"
}

# document_is_whole NAME checks that the last output is one JSON document, and saves it.
document_is_whole() {
  first=$(head -c 1 "$out/stdout")
  last=$(tail -n 1 "$out/stdout")
  case "$first$last" in
  '{}' | '[]' | '[[]') ;;
  *) fail "kiloraft $1: not one JSON document: $(cat "$out/stdout")" ;;
  esac
  documents=$((documents + 1))
  [ -z "${ELASTIC_JSON:-}" ] || cp "$out/stdout" "$ELASTIC_JSON/$documents.json"
}

# refused COMMAND... runs a command that must fail with exit code 1 or 2, one line on stderr
# and an empty stdout.
refused() {
  expect 1,2 "$@"
  [ ! -s "$out/stdout" ] || fail "kiloraft $*: failed, but printed $(cat "$out/stdout")"
  [ "$(wc -l <"$out/stderr")" -eq 1 ] || fail "kiloraft $*: the error is not one line"
  echo "  refused: $(cat "$out/stderr")"
}

# has FIELD VALUE checks that the last document has a field with this value, at any depth.
has() {
  grep -q "^ *\"$1\": $2,\{0,1\}\$" "$out/stdout" || fail "no \"$1\": $2 in $(cat "$out/stdout")"
}

# occurrences FIELD prints how often the last document has a field.
occurrences() { grep -c "\"$1\":" "$out/stdout" || true; }

# locate KEY sets the variable on to the nodes with a replica of the key's shard, like "1 2 3 ".
locate() {
  document shard show --key "$1"
  on=$(awk '/"replicas": \[/ { within = 1 } within && /"node":/ { gsub(/[^0-9]/, ""); print } within && /\]/ { exit }' "$out/stdout" | sort -n | tr '\n' ' ')
  [ -n "$on" ] || fail "shard show lists no replicas"
}

step() { echo "$*"; }

step "Wait for a healthy cluster of four nodes."
document status --wait --timeout 2m
has healthy true
has nodes 4
document node list
[ "$(occurrences address)" -eq 4 ] || fail "node list does not show four nodes"

step "Turn off automatic rebalancing."
document settings set placement.rebalance false
has value false

step "Write 40 keys."
n=10
while [ "$n" -lt 50 ]; do
  document kv put "user/$n" "value $n"
  n=$((n + 1))
done

step "Split a shard at three keys: a dry run first, then for real."
document shard list
before=$(occurrences keyspace)
document shard split --key user/10 --at user/20 --at user/30 --at user/40 --dry-run
has dry_run true
document shard list
[ "$(occurrences keyspace)" -eq "$before" ] || fail "--dry-run has split a shard"
document shard split --key user/10 --at user/20 --at user/30 --at user/40 --timeout 1m
document shard list
after=$(occurrences keyspace)
[ "$after" -eq $((before + 3)) ] || fail "$after shards after three splits, before there were $before"
for key in user/20 user/30 user/40; do
  has start "\"$key\""
done
expect 0 shard list
cat "$out/stdout"
refused shard split --key user/10 --at user/35
document shard split --key user/10 --at user/20 --at user/30 --at user/40
document shard list
[ "$(occurrences keyspace)" -eq "$after" ] || fail "a refused or repeated command has split a shard"

step "Move the shard of a key to another node: a dry run first, then for real."
document status --wait --timeout 1m
locate user/25
old=$on
from=$(echo "$old" | cut -d ' ' -f 1)
for to in 1 2 3 4; do
  case " $old" in *" $to "*) ;; *) break ;; esac
done
document shard move --key user/25 --from "$from" --to "$to" --dry-run
has dry_run true
has kind '"move"'
has from_node "$from"
has to_node "$to"
locate user/25
[ "$on" = "$old" ] || fail "--dry-run has moved the shard"
expect 0 shard move --key user/25 --from "$from" --to "$to" --dry-run
cat "$out/stdout"
document shard move --key user/25 --from "$from" --to "$to" --timeout 2m
has state '"done"'
locate user/25
new=$on
case " $new" in *" $to "*) ;; *) fail "the shard is on nodes $new, and not on $to" ;; esac
case " $new" in *" $from "*) fail "the shard is still on node $from: $new" ;; esac

step "Invalid moves are refused, with and without --dry-run."
refused shard move --key user/25 --from "$from" --to "$to"
refused shard move --key user/25 --from "$from" --to "$to" --dry-run
refused shard move --key user/25 --from "$to" --to 99 --dry-run
refused shard move --key user/25 --from "$to" --to "$to"
locate user/25
[ "$on" = "$new" ] || fail "a refused command has moved the shard"
document ops list
has kind '"move"'

step "Scatter replicas and leaders over the nodes."
document shard scatter --dry-run
has dry_run true
document shard scatter --timeout 2m
document status --wait --timeout 1m
has leaderless 0
has under_replicated 0
expect 0 shard list
cat "$out/stdout"

step "All keys are still there."
document kv scan --prefix user/
[ "$(occurrences key)" -eq 40 ] || fail "the scan has $(occurrences key) of 40 keys"

step "Decommission node 4: a dry run first, then for real."
document node decommission 4 --dry-run
has dry_run true
document node list
has id 4
document node decommission 4 --timeout 3m
has state '"done"'
document node list
[ "$(occurrences address)" -eq 3 ] || fail "node 4 is still listed"
document shard list
grep -q '^ *"node": 4,\{0,1\}$' "$out/stdout" && fail "node 4 still has replicas"
refused node decommission 3 --dry-run

step "The cluster is healthy with three nodes, and has all keys."
document settings set placement.rebalance true
document status --wait --timeout 2m
has healthy true
has nodes 3
document kv scan --prefix user/
[ "$(occurrences key)" -eq 40 ] || fail "the scan has $(occurrences key) of 40 keys"
document placement explain
document top --once
expect 0,1 doctor -o json
document_is_whole doctor
has findings '\[.*'

echo "elastic: ok, $documents documents"
